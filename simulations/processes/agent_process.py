"""A real `shoal agent` as a scenario or a test drives it: its process, its log, its HTTP, and the command line.

What is started here ends with this process, however that ends. On Linux it is forked from a process that has imported
everything (`shoal.up.fork_server`): a start costs a thirtieth of the time.
"""

import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.client.response import Response
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.port_block import free_address
from shoal.up.agent_log import LogEntry
from shoal.up.child import ChildAgent, Process, start_shoal
from shoal.up.fork_server import COMMAND
from shoal.up.forked_process import CAN_FORK

START_TIMEOUT_S = 60.0
"""Until an agent listens: a second on an idle machine, more on one that runs other tests."""
END_TIMEOUT_S = 10.0
"""A leave takes at most 5 s."""
SEEN_TIMEOUT_S = 15.0
"""Until all agents show what no promise has a time for."""
ANSWER_POLL_S = 0.005
"""While a first answer is measured."""
OFF = "off"
"""In place of an address: HTTP is not served."""
POLL_S = 0.05
"""Between two looks. An answer costs an agent a millisecond: twenty looks a second are a fiftieth of a core."""

EnterNetwork = Callable[[], AbstractContextManager[object]]
"""A network to be in: where there are namespaces, an agent is started in one and asked from another."""


class ExpectationFailed(Exception):
    """What was waited for did not come, or what was to stay did not; the text is one sentence."""


def wait_until(what: str, condition: Callable[[], object], timeout_s: float = SEEN_TIMEOUT_S) -> float:
    """Check a condition again and again until it holds; return the seconds it took.

    Raises:
        ExpectationFailed: the time is up; the message names `what`.
    """
    begun = time.monotonic()
    while not condition():
        if time.monotonic() - begun > timeout_s:
            raise ExpectationFailed(f"not within {timeout_s:g} s: {what}")
        time.sleep(POLL_S)
    return time.monotonic() - begun


def hold_for(duration_s: float, what: str, condition: Callable[[], object]) -> None:
    """Check again and again, for a time, that something stays so.

    Raises:
        ExpectationFailed: it did not; it names `what`.
    """
    until = time.monotonic() + duration_s
    while time.monotonic() < until:
        if not condition():
            raise ExpectationFailed(f"did not stay so for {duration_s:g} s: {what}")
        time.sleep(POLL_S)


@dataclass(slots=True)
class AgentProcess(ChildAgent):
    """A child agent with fixed ports, optionally in a network namespace, and with helpers to query and wait for it."""

    bind: str = field(default_factory=free_address)
    http_bind: str = field(default_factory=free_address)
    run_in: EnterNetwork = nullcontext
    """Where its process is started."""
    ask_from: EnterNetwork = nullcontext
    """From where it is asked."""
    launcher: tuple[str, ...] = ()
    """What stands before its command: a program that replaces itself by it, as `ip netns exec` does."""
    terminal: IO[bytes] | None = None
    """Gets standard error in place of a file: the agent then takes a person to be watching."""
    started_at: float = 0.0
    """On the monotonic clock, just before the present process was started."""

    # --- life -----------------------------------------------------------------------------------

    @property
    def data_dir(self) -> Path:
        """Where its state is."""
        return self.directory / f"{self.name}-data"

    @property
    def log_path(self) -> Path:
        """The JSON logs of its processes, one after the other."""
        return self.directory / f"{self.name}.log"

    @property
    def stderr_path(self) -> Path:
        """Standard error of its latest process."""
        return self.directory / f"{self.name}.err"

    def _launch(self, arguments: list[str], log: IO[bytes]) -> Process:
        is_here = self.run_in is nullcontext and not self.launcher and self.command == COMMAND
        # A forked child shares the fork server's namespace and program.
        command = None if self.is_forked and is_here else (*self.launcher, *self.command)
        with self.run_in(), self.stderr_path.open("wb") as errors:
            self.started_at = time.monotonic()
            return start_shoal(command, arguments, log, self.terminal or errors, child_environ() | self.environ)

    def start(self, *more: str, join: Sequence[str] = ()) -> None:
        """Start the process and wait until it listens."""
        self.spawn(*more, join=join)
        self.wait_listening()

    def wait_listening(self) -> None:
        """Wait until the log has the event `listening`."""

        def listens() -> bool:
            if self.ended and not self.poll_listening():
                raise ExpectationFailed(f"{self.name} ended before it listened: {self.last_words()}")
            return self.poll_listening()

        wait_until(f"{self.name} listens", listens, START_TIMEOUT_S)

    def wait_end(self, timeout_s: float = END_TIMEOUT_S) -> int:
        """Wait for the process's end; its exit code, negative for a signal.

        Raises:
            ExpectationFailed: it runs on.
        """
        assert self.process is not None
        try:
            return self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise ExpectationFailed(f"{self.name} runs on after {timeout_s:g} s: {self.last_words()}") from None

    def rss_kib(self) -> int:
        """Return the process's resident memory."""
        found = re.search(r"VmRSS:\s+(\d+) kB", Path(f"/proc/{self.pid}/status").read_text())
        if found is None:
            raise ExpectationFailed(f"{self.name} has no memory: it is a zombie")
        return int(found[1])

    # --- output -----------------------------------------------------------------------------------

    def log(self) -> list[LogEntry]:
        """Return all entries of its latest process."""
        return self._log.latest()

    def history(self, event: str = "") -> list[LogEntry]:
        """Return the entries of all its processes, of one event or of all, the former processes' first."""
        return [entry for entry in self._log.all() if not event or entry.get("event") == event]

    def logged(self, event: str, **fields: object) -> list[LogEntry]:
        """Return the latest process's entries of an event in which these fields have these values."""
        return [entry for entry in self.log() if entry.get("event") == event and fields.items() <= entry.items()]

    def messages(self) -> str:
        """Return the log's plain sentences, one a line."""
        return "\n".join(str(entry["message"]) for entry in self.log() if "message" in entry)

    def stderr(self) -> str:
        """Return what its latest process wrote to standard error."""
        return self.stderr_path.read_text(errors="replace")

    def last_words(self) -> str:
        """Return the end of both."""
        return f"{self.log_path.read_text(errors='replace')[-600:]} {self.stderr()[-600:]}"

    # --- asking ---------------------------------------------------------------------------------

    @property
    def id(self) -> str:
        """26 letters."""
        return str(self.listening["id"])

    @property
    def has_http(self) -> bool:
        return self.http_bind != OFF

    def wait_answer(self, path: str) -> float:
        """Wait for the first answer over HTTP, whatever its status; return the seconds since the process was started.

        Raises:
            ExpectationFailed: none came, or the process ended.
        """
        client = Client(f"http://{self.http_bind}")
        while True:
            try:
                client.exchange("GET", path)
            except ClientError as error:
                if self.ended or time.monotonic() - self.started_at > START_TIMEOUT_S:
                    raise ExpectationFailed(f"{self.name} does not answer: {error}; {self.last_words()}") from None
                time.sleep(ANSWER_POLL_S)
            else:
                return time.monotonic() - self.started_at

    def client(self, token: str | None = None) -> Client:
        """Return a client with the admin token, or another."""
        return Client(self.url, self.token if token is None else token)

    def ask(self, method: str, path: str, params: dict[str, str] | None = None, body: Any = None) -> Response:
        """Make a request with the admin token; any status is an answer."""
        with self.ask_from():
            return self.client().exchange(method, path, params or {}, body, timeout_s=35)

    def get(self, path: str) -> Any:
        """Fetch JSON."""
        with self.ask_from():
            return self.client().get(path)

    def rows(self) -> dict[str, dict[str, Any]]:
        """Return its members by name."""
        return {row["name"]: row for row in self.get("/v1/cluster/members")["members"]}

    def view(self) -> dict[str, dict[str, Any]]:
        """Return its members by name; nothing while it does not answer."""
        try:
            return self.rows()
        except ClientError:
            return {}

    def statuses(self) -> dict[str, str]:
        """Return each member's status by name; nothing while it does not answer."""
        return {name: str(row["status"]) for name, row in self.view().items()}

    def sees(self, name: str, *statuses: str) -> bool:
        """Return whether it shows a member in one of some statuses; "" stands for not at all."""
        held = self.statuses()
        return bool(held) and held.get(name, "") in statuses

    def metrics(self) -> str:
        """Fetch /metrics."""
        with self.ask_from():
            return self.client().call("GET", "/metrics").body.decode()

    def metric(self, name: str, **labels: str) -> float:
        """Return one figure of /metrics; 0 where it is not there."""
        wanted = {f'{key}="{value}"' for key, value in labels.items()}
        for line in self.metrics().splitlines():
            found = re.fullmatch(rf"{name}(?:\{{(.*)\}})? (\S+)", line)
            if found and wanted == set(filter(None, (found[1] or "").split(","))):
                return float(found[2])
        return 0.0

    def drops(self, reason: str) -> float:
        """Return how many datagrams were dropped for a reason."""
        return self.metric("shoal_datagrams_dropped_total", reason=reason)

    def shoal(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a `shoal` command against it."""
        words = (*arguments, "--http", self.url, "--data-dir", str(self.data_dir))
        with self.ask_from():
            return run_shoal(*words, is_forked=CAN_FORK and self.ask_from is nullcontext)


def run_shoal(*arguments: str, timeout_s: float = 40.0, is_forked: bool = CAN_FORK) -> subprocess.CompletedProcess[str]:
    """Run a `shoal` command to its end."""
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        process = start_shoal(None if is_forked else COMMAND, arguments, output, errors, child_environ())
        try:
            code = process.wait(timeout_s)
        finally:
            process.kill()
            process.wait()
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess([*COMMAND, *arguments], code, output.read(), errors.read())
