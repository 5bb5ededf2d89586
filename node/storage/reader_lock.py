"""Keeps other programs out of an open database, even after this process has lost SQLite's own lock.

SQLite uses POSIX locks, and a process loses those when it closes *any* descriptor of the file. Suppose that a program
embeds a node and copies its data directory. Later, somebody looks into the database with `sqlite3`. That program gets
in, takes itself for the only user, and rewrites the main file and deletes the WAL as it exits. The node's later commits
are then lost.

Linux has locks that belong to one descriptor instead. This module holds such a lock on SQLite's *pending byte*, which
an ordinary connection must lock before it reads. The node's own connection uses the `unix-excl` VFS, which locks only
another range, so the two do not conflict. See https://www.sqlite.org/lockingv3.html. Other systems rely on
`lock_watch`.
"""

import fcntl
import os
import struct
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

PENDING_BYTE: Final = 1 << 30
_F_OFD_SETLK: Final = 37
"""From <fcntl.h>. A Python that was built with old headers lacks the constant."""
_FLOCK: Final = struct.Struct("hhqqi4x")
"""Linux's `struct flock`: type, whence, start, length and process ID."""


class ReaderLock:
    """The lock on one file. It does nothing where it cannot be taken, since SQLite's own lock usually suffices."""

    def __init__(self, path: Path) -> None:
        self._descriptor: int | None = None
        self._owner_pid = os.getpid()
        if sys.platform == "linux":
            with suppress(OSError):
                self._descriptor = os.open(path, os.O_RDWR)
                _set_lock(self._descriptor, fcntl.F_WRLCK)

    def release(self) -> None:
        """Release the lock, after SQLite has closed the file. A second call does nothing."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is None:
            return
        if os.getpid() == self._owner_pid:  # a forked child shares the lock, and would otherwise keep it
            with suppress(OSError):
                _set_lock(descriptor, fcntl.F_UNLCK)
        os.close(descriptor)


def _set_lock(descriptor: int, kind: int) -> None:
    fcntl.fcntl(descriptor, _F_OFD_SETLK, _FLOCK.pack(kind, os.SEEK_SET, PENDING_BYTE, 1, 0))
