"""Follows the whole log of an agent, across its restarts."""

from pathlib import Path
from threading import Lock

from shoal.up.agent_log import LogEntry, parse_entry


class AgentLog:
    """A log file that successive processes append to. Each line is parsed only once. Thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._lock = Lock()
        self._position = 0
        self._entries: list[LogEntry] = []
        self._latest_start = 0

    def begin_process(self) -> None:
        """Attribute further entries to a new process, skipping any line that the previous one left incomplete."""
        if self._path.exists():
            self._latest_start = len(self.all())
            self._position = self._path.stat().st_size

    def latest(self) -> list[LogEntry]:
        """Return the entries of the latest process."""
        return self.all()[self._latest_start :]

    def all(self) -> list[LogEntry]:
        """Return the entries of all processes, oldest first. Lines that are not JSON objects are skipped."""
        with self._lock, self._path.open("rb") as file:
            file.seek(self._position)
            *lines, incomplete = file.read().split(b"\n")
            self._position = file.tell() - len(incomplete)
            self._entries += filter(None, map(parse_entry, lines))
            return self._entries[:]
