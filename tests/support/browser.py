"""A headless Chromium, driven over its debugging pipe: what a page shows, logs and requests."""

import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from select import select
from typing import Any

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
QUIET = (
    *("--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"),
    *("--disable-component-update", "--disable-sync", "--hide-scrollbars"),
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost",
)
LAUNCH = """
import fcntl, os, sys
reading, writing, *command = sys.argv[1:]
ends = [fcntl.fcntl(int(end), fcntl.F_DUPFD, 10) for end in (reading, writing)]  # out of the way first
for place, end in enumerate(ends, start=3):
    os.dup2(end, place)
os.execv(command[0], command)
"""
"""A browser reads descriptor 3 and writes 4."""
ANSWER_TIMEOUT_S = 20.0
POLL_S = 0.05


class Page:
    """The selected tab of a browser."""

    def __init__(self, reading: int, writing: int) -> None:
        self._reading, self._writing = reading, writing
        self._rest, self._count = b"", 0
        self._session = ""
        self.errors: list[str] = []
        """What the page logged as errors, refusals by its security policy among them."""
        self.hosts: set[str] = set()
        """Hosts and ports that it made requests to."""

    def start(self) -> None:
        """Attach to a new page, and note what it logs and requests."""
        self._add_tab(is_window=False)

    def _add_tab(self, *, is_window: bool) -> str:
        """Open and select a tab, and return its target ID."""
        self._session = ""
        target: str = self.call("Target.createTarget", url="about:blank", newWindow=is_window)["targetId"]
        self._session = self.call("Target.attachToTarget", targetId=target, flatten=True)["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.call(f"{domain}.enable")
        return target

    @contextmanager
    def new_tab(self, *, is_window: bool = False) -> Iterator[None]:
        """Select a new tab for as long as the block lasts. It hides the previous one, unless it has its own window."""
        previous = self._session
        target = self._add_tab(is_window=is_window)
        try:
            yield
        finally:
            self._session = ""
            self.call("Target.closeTarget", targetId=target)
            self._session = previous

    @property
    def tab(self) -> str:
        """The selected tab, which all calls go to. Selecting a tab does not bring it to the front."""
        return self._session

    @tab.setter
    def tab(self, tab: str) -> None:
        self._session = tab

    def call(self, method: str, **parameters: object) -> Any:
        """Call a method of the protocol, and return its result.

        Raises:
            RuntimeError: it failed, or there was no answer in time.
        """
        self._count += 1
        message: dict[str, object] = {"id": self._count, "method": method, "params": parameters}
        if self._session:
            message["sessionId"] = self._session
        os.write(self._writing, json.dumps(message).encode() + b"\0")
        deadline = time.monotonic() + ANSWER_TIMEOUT_S
        while True:
            answer = self._read(deadline)
            if answer.get("id") == self._count:
                if "error" in answer:
                    raise RuntimeError(f"{method}: {answer['error']['message']}")
                return answer["result"]
            self._note(answer)

    def _read(self, deadline: float) -> dict[str, Any]:
        while b"\0" not in self._rest:
            ready, _, _ = select([self._reading], [], [], max(0.0, deadline - time.monotonic()))
            piece = os.read(self._reading, 1 << 20) if ready else b""
            if not piece:
                raise RuntimeError("the browser does not answer")
            self._rest += piece
        text, _, self._rest = self._rest.partition(b"\0")
        message: dict[str, Any] = json.loads(text)
        return message

    def _note(self, event: dict[str, Any]) -> None:
        parameters = event.get("params", {})
        match event.get("method"):
            case "Log.entryAdded" if parameters["entry"]["level"] == "error":
                self.errors.append(parameters["entry"]["text"])
            case "Runtime.exceptionThrown":
                details = parameters["exceptionDetails"]
                self.errors.append(str(details.get("exception", {}).get("description", details["text"])))
            case "Network.requestWillBeSent":
                self.hosts.add(parameters["request"]["url"].partition("://")[2].partition("/")[0])

    # --- what a person does ---------------------------------------------------------------------

    def open(self, url: str, width: int = 1200, height: int = 760, *, is_dark: bool = False) -> None:
        """Load a page in a window of some size."""
        self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if is_dark else "light"}
        self.call("Emulation.setEmulatedMedia", features=[scheme])
        self.call("Page.navigate", url=url)
        address = url.partition("#")[0]  # the page may remove what follows
        self.wait(f"document.readyState === 'complete' && location.href.split('#')[0] === {address!r}")

    def evaluate(self, expression: str) -> Any:
        """Return the value of an expression, awaited."""
        result = self.call("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
        if "exceptionDetails" in result:
            raise RuntimeError(result["exceptionDetails"].get("exception", {}).get("description", "an exception"))
        return result["result"].get("value")

    def wait(self, expression: str, timeout_s: float = ANSWER_TIMEOUT_S) -> float:
        """Evaluate an expression until it is true; return the seconds that took.

        Raises:
            RuntimeError: it stayed false; with the text of the page.
        """
        begun = time.monotonic()
        while not self.evaluate(expression):
            if time.monotonic() - begun > timeout_s:
                shown = self.evaluate("document.body.innerText")
                raise RuntimeError(
                    f"not within {timeout_s:g} s: {expression}; shown is {shown!r}; errors {self.errors}"
                )
            time.sleep(POLL_S)
        return time.monotonic() - begun

    def screenshot(self, path: Path) -> None:
        """Store what is in sight as PNG."""
        path.write_bytes(b64decode(self.call("Page.captureScreenshot", format="png")["data"]))


@contextmanager
def open_browser() -> Iterator[Page]:
    """Run Chromium with an empty profile for as long as the block lasts."""
    to_browser, from_test = os.pipe()
    to_test, from_browser = os.pipe()
    with tempfile.TemporaryDirectory(prefix="shoal-browser-", ignore_cleanup_errors=True) as profile:
        command = [sys.executable, "-c", LAUNCH, str(to_browser), str(from_browser), str(CHROMIUM), *QUIET]
        command += ["--remote-debugging-pipe", f"--user-data-dir={profile}"]
        command += ["--no-sandbox"] if os.geteuid() == 0 else []  # it refuses to start as root otherwise
        process = subprocess.Popen(
            command, pass_fds=(to_browser, from_browser), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
        os.close(to_browser)
        os.close(from_browser)
        try:
            page = Page(to_test, from_test)
            page.start()
            yield page
        finally:
            process.kill()
            process.wait()
            os.close(to_test)
            os.close(from_test)
