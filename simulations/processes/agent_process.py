"""Drive a real `shoal agent` from a scenario or test: its process, log, HTTP API and command line.

Agents exit when this process does, even if it is killed. On Linux they are forked from a preloaded process
(`shoal.up.fork_server`), which makes startup about 30 times faster.
"""

import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from socket import socket
from typing import IO, Any

from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.client.response import Response
from shoal.node.runtime.supervisor import MESSAGE
from shoal.simulations.processes.agent_log import AgentLog
from shoal.simulations.processes.child import child_environ, start_activated
from shoal.simulations.processes.port_block import free_address
from shoal.up.agent_log import LogEntry
from shoal.up.child import ChildAgent, Process, start_shoal
from shoal.up.fork_server import COMMAND
from shoal.up.forked_process import CAN_FORK

START_TIMEOUT_S = 60.0
"""The startup timeout. Startup takes a second on an idle machine, and longer alongside other tests."""
END_TIMEOUT_S = 10.0
"""A leave takes at most 5 s."""
SEEN_TIMEOUT_S = 15.0
"""The timeout for convergence when no specific time bound applies."""
ANSWER_POLL_S = 0.005
"""The polling interval while timing the first response."""
OFF = "off"
"""Pass this instead of an address to disable HTTP."""
POLL_S = 0.05
"""The polling interval. At a millisecond per response, 20 polls per second cost an agent 2% of a core."""
SLOW_POLL_S = 0.25
"""The longest interval in a wait that is not a measurement."""
POLL_SHARE = 0.125
"""Between those two, the interval is this share of the time already waited."""

EnterNetwork = Callable[[], AbstractContextManager[object]]
"""Enters a network namespace. An agent may be started in one namespace and queried from another."""


class ExpectationFailed(Exception):
    """A wait timed out, or a condition stopped holding. The message is a single line."""


def wait_until(
    what: str, condition: Callable[[], object], timeout_s: float = SEEN_TIMEOUT_S, *, poll_max_s: float = POLL_S
) -> float:
    """Poll until a condition holds, and return the elapsed seconds.

    The interval grows with the wait, up to `poll_max_s`. It shrinks again before the timeout, which stays as strict.

    Raises:
        ExpectationFailed: the wait timed out. The message includes `what`.
    """
    begun = time.monotonic()
    while not condition():
        waited_s = time.monotonic() - begun
        if waited_s > timeout_s:
            raise ExpectationFailed(f"timed out after {timeout_s:g} s waiting until {what}")
        time.sleep(max(POLL_S, min(waited_s * POLL_SHARE, poll_max_s, timeout_s - waited_s)))
    return time.monotonic() - begun


def hold_for(duration_s: float, what: str, condition: Callable[[], object]) -> None:
    """Poll a condition to check that it holds for the whole duration.

    Raises:
        ExpectationFailed: the condition became false. The message includes `what`.
    """
    until = time.monotonic() + duration_s
    while time.monotonic() < until:
        if not condition():
            raise ExpectationFailed(f"condition did not hold for {duration_s:g} s: {what}")
        time.sleep(POLL_S)


@dataclass(slots=True)
class AgentProcess(ChildAgent):
    """A child agent with fixed ports, optionally in a network namespace, and with helpers to query and wait for it."""

    bind: str = field(default_factory=free_address)
    http_bind: str = field(default_factory=free_address)
    run_in: EnterNetwork = nullcontext
    """The network that the agent runs in."""
    ask_from: EnterNetwork = nullcontext
    """The network that requests are sent from."""
    launcher: tuple[str, ...] = ()
    """A command prefix that execs the agent, such as `ip netns exec`."""
    sockets: Sequence[socket] = ()
    """Passed to each process, as by a systemd socket unit."""
    terminal: IO[bytes] | None = None
    """Receives stderr instead of a file, so that the agent behaves as it does interactively."""
    started_at: float = 0.0
    """The monotonic time just before the current process was started."""
    _log: AgentLog = field(init=False)

    def __post_init__(self) -> None:
        self._log = AgentLog(self.log_path)

    # --- life -----------------------------------------------------------------------------------

    @property
    def data_dir(self) -> Path:
        """The agent's data directory."""
        return self.directory / f"{self.name}-data"

    @property
    def log_path(self) -> Path:
        """The JSON log, which is appended to across restarts."""
        return self.directory / f"{self.name}.log"

    @property
    def stderr_path(self) -> Path:
        """Standard error of its latest process."""
        return self.directory / f"{self.name}.err"

    def _launch(self, arguments: list[str], log: IO[bytes]) -> Process:
        self._log.begin_process()
        is_plain = not self.launcher and self.command == COMMAND  # a forked child runs the fork server's program
        command = None if self.is_forked and is_plain else (*self.launcher, *self.command)
        with self.run_in(), self.stderr_path.open("wb") as errors:
            self.started_at = time.monotonic()
            if self.sockets:
                words = (*self.launcher, *self.command, *arguments)
                return start_activated(words, self.sockets, log, errors, child_environ() | self.environ)
            return start_shoal(command, arguments, log, self.terminal or errors, child_environ() | self.environ)

    def start(self, *more: str, join: Sequence[str] = ()) -> None:
        """Start the process and wait until it listens."""
        self.spawn(*more, join=join)
        self.wait_listening()

    def wait_listening(self) -> None:
        """Wait until the log has the event `listening`."""

        def listens() -> bool:
            if self.ended and not self.poll_listening():
                raise ExpectationFailed(f"{self.name} exited before it started listening: {self.last_words()}")
            return self.poll_listening()

        wait_until(f"{self.name} listens", listens, START_TIMEOUT_S)

    def wait_end(self, timeout_s: float = END_TIMEOUT_S) -> int:
        """Wait for the process to exit. Return its exit code, which is negative for a signal.

        Raises:
            ExpectationFailed: the process is still running after the timeout.
        """
        assert self.process is not None
        try:
            return self.process.wait(timeout_s)
        except subprocess.TimeoutExpired:
            raise ExpectationFailed(
                f"{self.name} is still running after {timeout_s:g} s: {self.last_words()}"
            ) from None

    def rss_kib(self) -> int:
        """Return the process's resident memory."""
        found = re.search(r"VmRSS:\s+(\d+) kB", Path(f"/proc/{self.pid}/status").read_text())
        if found is None:
            raise ExpectationFailed(f"cannot read the memory usage of {self.name}: the process is a zombie")
        return int(found[1])

    # --- output -----------------------------------------------------------------------------------

    def log(self) -> list[LogEntry]:
        """Return the log entries since the last start."""
        return self._log.latest()

    def history(self, event: str = "") -> list[LogEntry]:
        """Return the log entries across all restarts, oldest first, optionally filtered by event."""
        return [entry for entry in self._log.all() if not event or entry.get("event") == event]

    def logged(self, event: str, **fields: object) -> list[LogEntry]:
        """Return the log entries since the last start that match an event and the given fields."""
        return [entry for entry in self.log() if entry.get("event") == event and fields.items() <= entry.items()]

    def contained_errors(self) -> list[LogEntry]:
        """Return the log entries of the internal errors that it has contained, across all restarts."""
        marker = MESSAGE.partition("%s")[2]
        if not self.log_path.exists() or marker.encode() not in self.log_path.read_bytes():  # parsing takes longer
            return []
        return [entry for entry in self.history() if marker in str(entry.get("message"))]

    def messages(self) -> str:
        """Return the log messages, one per line."""
        return "\n".join(str(entry["message"]) for entry in self.log() if "message" in entry)

    def stderr(self) -> str:
        """Return what its latest process wrote to standard error."""
        return self.stderr_path.read_text(errors="replace")

    def last_words(self) -> str:
        """Return the tail of the log and of stderr."""
        return f"{self.log_path.read_text(errors='replace')[-600:]} {self.stderr()[-600:]}"

    # --- asking ---------------------------------------------------------------------------------

    @property
    def id(self) -> str:
        """The node ID, 26 characters long."""
        return str(self.listening["id"])

    @property
    def has_http(self) -> bool:
        return self.http_bind != OFF

    def wait_answer(self, path: str) -> float:
        """Wait for the first HTTP response of any status, and return the seconds since the process started.

        Raises:
            ExpectationFailed: the wait timed out, or the process exited.
        """
        client = Client(f"http://{self.http_bind}")
        while True:
            try:
                client.exchange("GET", path)
            except ClientError as error:
                if self.ended or time.monotonic() - self.started_at > START_TIMEOUT_S:
                    raise ExpectationFailed(f"{self.name} is not responding: {error}; {self.last_words()}") from None
                time.sleep(ANSWER_POLL_S)
            else:
                return time.monotonic() - self.started_at

    def client(self, token: str | None = None) -> Client:
        """Return an HTTP client, which uses the admin token by default."""
        return Client(self.url, self.token if token is None else token)

    def ask(self, method: str, path: str, params: dict[str, str] | None = None, body: Any = None) -> Response:
        """Send a request with the admin token. Error statuses do not raise."""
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
        """Return the members by name, or an empty dict if the agent does not respond."""
        try:
            return self.rows()
        except ClientError:
            return {}

    def statuses(self) -> dict[str, str]:
        """Return each member's status by name, or an empty dict if the agent does not respond."""
        return {name: str(row["status"]) for name, row in self.view().items()}

    def sees(self, name: str, *statuses: str) -> bool:
        """Return whether the agent lists a member with one of the statuses. "" means not listed."""
        held = self.statuses()
        return bool(held) and held.get(name, "") in statuses

    def metrics(self) -> str:
        """Fetch /metrics."""
        with self.ask_from():
            return self.client().call("GET", "/metrics").body.decode()

    def metric(self, name: str, **labels: str) -> float:
        """Return the value of a metric, or 0 if it is absent."""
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
        """Run a `shoal` command against this agent."""
        words = (*arguments, "--http", self.url, "--data-dir", str(self.data_dir))
        with self.ask_from():
            return run_shoal(*words)


def run_shoal(*arguments: str, timeout_s: float = 40.0, is_forked: bool = CAN_FORK) -> subprocess.CompletedProcess[str]:
    """Run a `shoal` command to completion."""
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
