"""Reads an agent's JSON log while the agent is writing it."""

import json
import os
from pathlib import Path
from threading import Lock
from typing import Any

LogEntry = dict[str, Any]
TAIL_SIZE = 4096
"""How many bytes at the end of a log are searched for its last line."""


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
            self._entries += filter(None, map(_parse, lines))
            return self._entries[:]


def read_last_line(path: Path) -> str:
    """Return the last line of a log as text, which usually explains why the agent exited."""
    with path.open("rb") as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - TAIL_SIZE))
        line = file.read().strip().rpartition(b"\n")[2].strip()
    entry = _parse(line)
    words = [str(entry.pop(key)) for key in ("event", "message") if key in entry]
    details = [f"{key}={value}" for key, value in entry.items() if key not in ("time", "level", "logger")]
    return " ".join(words + details) if words else line.decode(errors="replace") or "its log is empty"


def _parse(line: bytes) -> LogEntry:
    try:
        return dict(json.loads(line)) if line.startswith(b"{") else {}
    except ValueError:
        return {}
