"""The open database of one data directory: reads are synchronous, writes run in a thread, one transaction at a time.

A start is one transaction: what is saved between `begin` and `commit_start` is on the disk after `commit_start`, or not
at all. A new database is built beside its path without an fsync, and moved there whole. A first start that fails
removes the files that it created.

Before each commit the files are compared with those at their paths. If a data directory was deleted, moved or replaced
under a running node, writes would succeed, and all of them would be missing at the next start.
"""

import logging
import os
import sqlite3
import threading
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import TracebackType
from typing import Any, Self

import trio

from shoal.node.process import inherited
from shoal.node.storage.error import StoreError, os_sentence, sqlite_sentence
from shoal.node.storage.file import sync_path
from shoal.node.storage.lock import DirectoryLock, FileNumber, file_number, prepare_directory
from shoal.node.storage.new_files import NewFiles
from shoal.node.storage.schema import connect, draft_of, migrate, publish_draft, remove_draft

DATABASE_NAME = "state.db"
LOG_SUFFIX = "-wal"
"""SQLite's name for the file that commits go to first."""

Statement = tuple[str, Sequence[Any]]

_log = logging.getLogger("shoal.state")


@dataclass(slots=True)
class Batch:
    """Statements of one transaction, and its result."""

    statements: list[Statement] = field(default_factory=list)
    is_synced: bool = False
    """Whether one of them must survive a power cut."""
    done: bool = False
    failure: str = ""


class Database:
    """A data directory's database, locked against other agents. Created by `open` or `begin`."""

    def __init__(
        self,
        path: Path,
        lock: DirectoryLock,
        connection: sqlite3.Connection,
        *,
        is_draft: bool,
        new_files: NewFiles | None = None,
    ) -> None:
        """Use an open connection with an open transaction; `new_files` is removed if a first start fails."""
        self._path = path
        self._lock = lock
        self._connection = connection
        self._new_files = new_files
        self._is_draft = is_draft
        self._is_abandoned = False
        self._is_starting = True
        self._files: dict[Path, FileNumber | None] = {}
        """The files that hold what was committed, as they were when they were opened."""
        self._names = {found.name for found in path.parent.iterdir()}
        self._connection_lock = threading.Lock()  # between the Trio thread, which loads, and the writing one
        self._save_lock = trio.Lock()
        self._limiter = trio.CapacityLimiter(1)
        self._waiting = Batch()
        self._closed = False
        self.failure = ""
        """Why the last write failed; empty if it succeeded."""
        self.failure_count = 0
        inherited.abandon_in_children(self)

    @classmethod
    def open(cls, data_dir: Path) -> Self:
        """Lock a data directory, created if necessary, and open its database. Blocks for some fsyncs.

        Raises:
            StoreError: in use by another agent, damaged, unreadable, from a newer version, or a full disk; nothing is
                left locked.
        """
        database = cls.begin(data_dir)
        try:
            database._commit_start()
        except BaseException:
            database.close()
            raise
        return database

    @classmethod
    def begin(cls, data_dir: Path) -> Self:
        """Open as `open`, and keep what is saved in one transaction until `commit_start`; `close` before it rolls back.

        Raises:
            StoreError: as `open`.
        """
        new_files = NewFiles(data_dir)
        with ExitStack() as undo:
            undo.callback(new_files.remove)
            path = prepare_directory(data_dir) / DATABASE_NAME
            lock = DirectoryLock.acquire(path.parent)
            undo.pop_all()
            undo.callback(lock.release)
            is_draft = not os.path.lexists(path) or (path.is_file() and not path.stat().st_size)
            if is_draft:
                new_files.on_locked(path)
                undo.callback(new_files.remove)
                undo.callback(remove_draft, path)
            connection = connect(draft_of(path) if is_draft else path, is_draft=is_draft)
            undo.callback(connection.close)
            migrate(connection, path)
            undo.pop_all()
        return cls(path, lock, connection, is_draft=is_draft, new_files=new_files if is_draft else None)

    async def commit_start(self) -> None:
        """Commit all that was saved since `begin`, and sync the names of files created beside the database.

        After this each save is on the disk when it returns.

        Raises:
            StoreError: the disk is full or failing; nothing of it is kept.
        """
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(self._commit_start, limiter=self._limiter)

    def _commit_start(self) -> None:
        with self._connection_lock:
            if not self._is_starting:
                return
            try:
                if not self._is_draft and any(found.name not in self._names for found in self._path.parent.iterdir()):
                    sync_path(self._path.parent)
                self._connection.execute("COMMIT")
            except sqlite3.Error as error:
                raise StoreError(sqlite_sentence(error, self._path)) from None
            except OSError as error:
                raise StoreError(os_sentence(error, self._path.parent, "written")) from None
            if self._is_draft:
                self._connection.close()
                publish_draft(self._path)
                self._connection = connect(self._path)
            self._is_starting = False
            self._remember_files()

    def abandon_start(self) -> None:
        """Make `close` undo a first start even after `commit_start`. An existing database is not affected."""
        self._is_abandoned = True

    def close(self) -> None:
        """Write what is queued, close, and release the lock. A second call does nothing.

        Raises:
            StoreError: what was queued could not be written; the database is closed all the same.
        """
        if self._closed:
            return
        try:
            if self._waiting.statements:
                self._commit(self._waiting)
        finally:
            self._closed = True
            with self._connection_lock:
                self._connection.close()
                if self._new_files is not None and (self._is_starting or self._is_abandoned):
                    remove_draft(self._path)
                    self._new_files.remove()
            self._lock.release()
        if self._waiting.failure:
            raise StoreError(self._waiting.failure)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    @property
    def path(self) -> Path:
        """The database's file."""
        return self._path

    # --- forking --------------------------------------------------------------------------------

    def prepare_fork(self, until_forked: ExitStack) -> None:
        """Keep other threads out of SQLite, whose mutexes would stay locked in the child."""
        if self._connection_lock.acquire(timeout=inherited.WAIT_S):
            until_forked.callback(self._connection_lock.release)

    def abandon(self) -> None:
        """Close the connection in a forked child, without touching the parent's files.

        The connection cannot simply be leaked: SQLite tracks open files by inode, and would apply its stale state to
        the next database with that inode. On closing, SQLite checkpoints and deletes the WAL if it can lock the
        database, so its descriptors are first replaced with ones that cannot be locked.
        """
        if self._closed:
            return
        self._closed = True
        bases = (self._path, draft_of(self._path))
        paths = (Path(f"{base}{suffix}") for base in bases for suffix in ("", LOG_SUFFIX, "-shm"))
        inherited.disconnect_files({*map(file_number, paths), *self._files.values()})
        closing = threading.Thread(target=self._connection.close, daemon=True)
        closing.start()
        closing.join(inherited.WAIT_S)  # it hangs if one of the program's threads held a global mutex of SQLite

    # --- reading and writing --------------------------------------------------------------------

    def _read(self, query: str, parameters: Sequence[Any] = ()) -> list[Any]:
        if self._closed:
            raise StoreError(f"{self._path} is closed")
        try:
            with self._connection_lock:
                return self._connection.execute(query, parameters).fetchall()
        except sqlite3.Error as error:
            raise StoreError(sqlite_sentence(error, self._path)) from None

    async def _save(self, *statements: Statement) -> None:
        """Write statements to the disk, all or none; a caller that is cancelled meanwhile does not stop that.

        Raises:
            StoreError: the disk is full or failing, or the files are gone from their place; nothing of this save is
                kept, nor of those written with it.
        """
        self._waiting.is_synced = True
        await self._save_unsynced(*statements)

    async def _save_unsynced(self, *statements: Statement) -> None:
        """Write statements as `_save`, without an fsync: they survive a kill -9, and maybe not a power cut.

        Raises:
            StoreError: as `_save`.
        """
        if self._closed:
            raise StoreError(f"{self._path} is closed")
        batch = self._waiting
        batch.statements.extend(statements)
        with trio.CancelScope(shield=True):
            async with self._save_lock:
                if not batch.done:
                    self._waiting = Batch()
                    await trio.to_thread.run_sync(self._commit, batch, limiter=self._limiter)
                    if not self._is_starting:  # else the start fails with it
                        self._set_failure(batch.failure)
        if batch.failure:
            raise StoreError(batch.failure)
        await trio.lowlevel.checkpoint_if_cancelled()

    def _commit(self, batch: Batch) -> None:
        """Write a batch in one transaction, during a start in that of the start; runs in the writing thread."""
        with self._connection_lock:
            batch.failure = f"{self._path} was not written"  # for the other savers, if SQLite cannot hold a value
            try:
                if not self._is_starting:
                    self._check_files()
                    self._connection.execute(f"PRAGMA synchronous = {'FULL' if batch.is_synced else 'NORMAL'}")
                    self._connection.execute("BEGIN IMMEDIATE")
                for query, parameters in batch.statements:
                    self._connection.execute(query, parameters)
                if not self._is_starting:
                    self._connection.execute("COMMIT")
                batch.failure = ""
            except sqlite3.Error as error:
                batch.failure = sqlite_sentence(error, self._path)
            except StoreError as error:
                batch.failure = str(error)
            finally:
                batch.done = True
                if batch.failure:
                    self._roll_back()

    def _roll_back(self) -> None:
        with suppress(sqlite3.Error):  # after some errors SQLite has done it by itself
            self._connection.execute("ROLLBACK")

    # --- checking the files ---------------------------------------------------------------------

    async def check(self) -> None:
        """Check whether the disk would take a write now, and set `failure`."""
        if self.failure:
            with suppress(StoreError):
                await self._save(("INSERT OR REPLACE INTO meta VALUES ('tried_at', ?)", (time.time(),)))
            return
        failure = await trio.to_thread.run_sync(self._find_failure, limiter=self._limiter)
        if failure and not self._closed:
            self._set_failure(failure)

    def _find_failure(self) -> str:
        with self._connection_lock:
            try:
                if not self._closed:
                    self._check_files()
            except sqlite3.Error as error:
                return sqlite_sentence(error, self._path)
            except StoreError as error:
                return str(error)
        return ""

    def _set_failure(self, failure: str) -> None:
        if failure:
            self.failure_count += 1
            _log.error("state cannot be stored: %s", failure)
        elif self.failure:
            _log.info("state is stored again")
        self.failure = failure

    def _remember_files(self) -> None:
        paths = (self._path, self._path.with_name(self._path.name + LOG_SUFFIX))
        self._files = {path: file_number(path) for path in paths}

    def _check_files(self) -> None:
        """Check that what is committed now would be found at the next start.

        Raises:
            StoreError: it would not: the database is closed or no longer at its path, or another agent has the
                directory.
            sqlite3.Error: its log was deleted, and its content cannot be merged into the database.
        """
        if self._closed:
            raise StoreError(f"{self._path} is closed: this node has ended")
        moved = [path for path, number in self._files.items() if file_number(path) != number]
        if self._path in moved:
            what = "is gone" if file_number(self._path) is None else "is another file than this node opened"
            raise StoreError(
                f"{self._path} {what}: the data directory was deleted, moved or replaced under this node; put it back, "
                "or restart the node to go on with what is there"
            )
        if moved:
            self._replace_log(moved[0])
        self._lock.renew()

    def _replace_log(self, log: Path) -> None:
        """Merge a log that was deleted, and is still open, into the database, and begin a new one."""
        with suppress(sqlite3.ProgrammingError):  # closed already, by an earlier attempt that failed
            if self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]:
                raise StoreError(f"{log} is gone, and another program holds {self._path}: end that one")
            self._connection.close()
        self._connection = connect(self._path)
        self._remember_files()
