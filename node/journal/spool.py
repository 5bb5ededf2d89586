"""The file `journal.db-spool`: a copy of the queue, which the next run reads after a crash.

A transaction writes about ten pages and syncs three times, however little it adds. An append writes one line of JSON
and syncs once. Each line includes the database's header, whose change counter advances with every commit. The commit
that stores the entries thus also invalidates their lines, as does deleting the database or running an older release.

This code runs in a worker thread, while SQLite holds no lock: closing any descriptor of a file releases its locks.
"""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import msgspec

from shoal.node.journal.entry import BUDGETS, Observation
from shoal.node.storage.file import sync_path
from shoal.node.storage.new_files import SPOOL_SUFFIX

HEADER_SIZE = 100
READ_SIZE_MAX = 8 << 20
"""Far more than the journal appends between two commits."""

_BUDGETS = {budget.table: budget for budget in BUDGETS}


class Spool:
    """The observations since the last commit to a database."""

    def __init__(self, database: Path) -> None:
        self._database = database
        self._path = Path(f"{database}{SPOOL_SUFFIX}")
        self._header = b""
        """The database's header after this process's last commit."""
        self._count = self._size = 0

    def read(self) -> list[Observation]:
        """Return the observations that the database lacks, up to the first damaged line."""
        found: list[Observation] = []
        with suppress(OSError, ValueError, KeyError, msgspec.DecodeError), open(self._path, "rb", opener=_open) as file:
            current = self._read_header()
            for line in file.read(READ_SIZE_MAX).splitlines():
                header, batch = msgspec.json.decode(line, type=tuple[bytes, list[Observation]])
                if header == current:
                    found += map(_with_known_budget, batch)
        return found

    def save(self, queue: Sequence[Observation]) -> bool:
        """Append the new part of the queue. Return False if that failed, or if either file was deleted or replaced."""
        with suppress(OSError, UnicodeEncodeError):
            line = msgspec.json.encode((self._header, queue[self._count :])) + b"\n"
            is_new = not self._path.exists()
            with open(self._path, "ab", opener=_open) as file:
                if (self._read_header(), file.tell()) != (self._header, self._size):
                    return False
                file.write(line)
                file.flush()
                os.fsync(file.fileno())
            if is_new:
                sync_path(self._path.parent)
            os.utime(self._database)  # the downtime after a crash must not begin before these entries
            self._count, self._size = len(queue), self._size + len(line)
            return True
        return False

    def clear(self) -> None:
        """Start over after a commit."""
        self._count = self._size = 0
        with suppress(OSError):
            self._header = self._read_header()
            os.close(_open(self._path, os.O_WRONLY | os.O_TRUNC))

    def _read_header(self) -> bytes:
        with open(self._database, "rb", opener=_open) as file:
            return file.read(HEADER_SIZE)


def _open(path: str | Path, flags: int) -> int:
    return os.open(path, flags | os.O_NONBLOCK, 0o600)


def _with_known_budget(seen: Observation) -> Observation:
    """Replace a decoded budget with the constant, because budgets are compared by identity and name a table."""
    return seen._replace(entry=seen.entry._replace(budget=_BUDGETS[seen.entry.budget.table]))
