"""Keeps a database safe after this process has lost SQLite's lock, on systems that have no `reader_lock`.

Suppose that a program on a Mac embeds a node and copies its data directory, which drops its POSIX locks. Somebody then
opens the database with `sqlite3`. That program takes itself for the only user. It may append to the write-ahead log
(WAL), and as it exits, it copies the WAL into the main file and deletes it. The node's connection notices none of this,
because it keeps the WAL's index in memory. Its next commit would be lost, and its next checkpoint could do damage.

A process cannot ask whether it still has a lock. So every write takes the lock again, and then looks for traces:

* If another program has the database open, the lock cannot be taken, and the write fails.
* If the files have changed since the last write, the connection is *outdated*. All acknowledged commits are in the
  files, so the owner closes it without a checkpoint, and opens a new one.
* Another thread may copy the directory during the write, so the check is repeated before and after the commit.

On Linux, nothing here makes a system call.
"""

import errno
import fcntl
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from shoal.node.process.presence import find_status
from shoal.node.storage.error import StoreError
from shoal.node.storage.reader_lock import PENDING_BYTE

_RESERVED_RANGE: Final = (1, PENDING_BYTE + 1)
"""Length and start of what a connection locks while it writes with a rollback journal."""
_SHARED_RANGE: Final = (510, PENDING_BYTE + 2)
"""What a connection locks for as long as it has a database in WAL mode open."""
_CHANGE_COUNTER: Final = (4, 24)
"""Length and offset of the field of the header that each commit with a rollback journal increments."""


class _Stamp(NamedTuple):
    """All zeros for a missing file."""

    inode: int = 0
    size: int = 0
    modified_ns: int = 0


class _Stamps(NamedTuple):
    main: _Stamp
    log: _Stamp
    shm: _Stamp
    """The WAL's index, which only other programs write."""


class LockWatch:
    """Watches one connection from `open_exclusively`. It does nothing before `remember`. Methods may raise OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._descriptor = _open(path)
        self._known: _Stamps | None = None
        """The files as the connection has left them."""

    def remember(self) -> None:
        """Record that the connection knows the files as they are now."""
        if self._descriptor is not None:
            self._known = self._read_stamps()

    def is_outdated(self) -> bool:
        """Take the lock again, and return whether the connection must be replaced.

        A file that was only deleted or moved does not count. The connection may then have the only copy of some
        commits, which its owner must save with a checkpoint.

        Raises:
            StoreError: another program has the database open.
        """
        if self._known is None:
            return False
        if self._descriptor is None:  # closed, and the attempt to replace it has failed
            return True
        _lock(self._descriptor, _SHARED_RANGE, self._path)
        known, found = self._known, self._read_stamps()
        if found.main.inode != known.main.inode:
            return False
        if found.log.inode != known.log.inode:
            return found.main != known.main
        return found != known

    def may_checkpoint(self) -> bool:
        """Return whether the connection may still write to the main file, as it does when it closes."""
        with suppress(StoreError, OSError):
            return not self.is_outdated()
        return False

    @contextmanager
    def writing(self) -> Iterator[None]:
        """Surround one transaction or checkpoint. Raise StoreError, before or after it, if it is not safe."""
        if self.is_outdated():
            raise _disturbed(self._path)
        try:
            yield
        finally:  # a write that fails can change the files too
            self.require_undisturbed()

    def require_undisturbed(self) -> None:
        """Raise StoreError if another program has got in since `writing` began. Call this just before COMMIT too.

        The commit would otherwise overwrite what that program has added to the WAL.
        """
        if self._known is None or self._descriptor is None:
            return
        _lock(self._descriptor, _SHARED_RANGE, self._path)
        found = self._read_stamps()
        # A program that came and went has either deleted the WAL, or left an index behind.
        if found.log.inode != self._known.log.inode or found.shm != self._known.shm:
            raise _disturbed(self._path)
        self._known = found

    def _read_stamps(self) -> _Stamps:
        return _Stamps(*(_read_stamp(Path(f"{self._path}{suffix}")) for suffix in ("", "-wal", "-shm")))

    def release(self) -> None:
        """Close the descriptor, after SQLite has closed the file. A second call does nothing."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)


class TransactionWatch:
    """Watches a database with a rollback journal, which is open for one transaction.

    SQLite takes its exclusive lock anew at the commit, so only another program's write before that is a danger.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._descriptor: int | None = None
        self._counter = b""

    def begin(self) -> None:
        """Call this before the transaction's first read."""
        self._descriptor = _open(self._path)
        if self._descriptor is not None:
            self._counter = os.pread(self._descriptor, *_CHANGE_COUNTER)

    def require_undisturbed(self) -> None:
        """Call this before the commit. Raise StoreError if another program is writing, or has written since `begin`."""
        if self._descriptor is None:
            return
        _lock(self._descriptor, _RESERVED_RANGE, self._path)
        # A new file has no header, or only zeros if SQLite has had to write some of the transaction's pages early.
        if int.from_bytes(os.pread(self._descriptor, *_CHANGE_COUNTER)) != int.from_bytes(self._counter):
            raise _disturbed(self._path)

    def close(self) -> None:
        """Close the descriptor, after SQLite has closed the file."""
        if self._descriptor is not None:
            os.close(self._descriptor)


def _open(path: Path) -> int | None:
    """Return a descriptor for locking, or None if there is nothing to watch."""
    if sys.platform != "linux":
        with suppress(PermissionError):  # SQLite cannot write to the file either
            return os.open(path, os.O_RDWR)
    return None


def _lock(descriptor: int, byte_range: tuple[int, int], path: Path) -> None:
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, *byte_range)
    except OSError as error:
        if error.errno in (errno.EAGAIN, errno.EACCES):
            raise StoreError(f"{path} is locked by another program: stop that program first") from None
        raise


def _read_stamp(path: Path) -> _Stamp:
    status = find_status(path)
    return _Stamp() if status is None else _Stamp(status.st_ino, status.st_size, status.st_mtime_ns)


def _disturbed(path: Path) -> StoreError:
    return StoreError(f"{path} was used by another program during a write: try again")
