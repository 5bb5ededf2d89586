"""The SQLite file of a webhook's queue. Every method blocks, and only one thread may call them at a time.

The file stays open in WAL mode, where a commit takes one fsync instead of five. On a slow disk, that lets a stopping
agent store its last events within its stop timeout.
"""

import logging
import os
import sqlite3
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

from shoal.node.process.presence import exists
from shoal.node.storage.database import FileNumber, read_file_number
from shoal.node.storage.erase import mark_rewritten, rewrite_once
from shoal.node.storage.error import store_errors
from shoal.node.storage.file import sync_path
from shoal.node.storage.schema import LOG_SUFFIX, ExclusiveConnection, disconnect, open_exclusively, remove_database

_CREATE = "CREATE TABLE entries (position INTEGER PRIMARY KEY, id TEXT UNIQUE, body BLOB NOT NULL)"
_PUT = "INSERT INTO entries VALUES (NULL, ?, ?) ON CONFLICT (id) DO UPDATE SET body = excluded.body"
_DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)

_log = logging.getLogger("shoal.handler")


class QueueFile:
    """Bodies by ID, in the order in which they were added. Reads and writes raise StoreError."""

    def __init__(self, path: Path, *, replaces_damaged: bool = False) -> None:
        """With `replaces_damaged`, `read` sets a damaged file aside and starts a new one."""
        self._path = path
        self._replaces_damaged = replaces_damaged
        self._connection: ExclusiveConnection | None = None
        self._opened_files: list[FileNumber | None] = []

    def read(self) -> dict[str, bytes]:
        """Return all entries, oldest first."""
        with store_errors(self._path):
            try:
                return self._select_all()
            except sqlite3.DatabaseError as error:
                is_damaged = getattr(error, "sqlite_errorcode", 0) & 0xFF in _DAMAGE_CODES
                if not (is_damaged and self._replaces_damaged):
                    raise
            self.close()
            aside = self._path.replace(f"{self._path}.damaged")
            _log.error("%s is damaged: moved it to %s and started a new one", self._path, aside.name)
            return self._select_all()

    def _select_all(self) -> dict[str, bytes]:
        return dict(self._connect().execute("SELECT id, body FROM entries ORDER BY position").fetchall())

    def write(self, changes: Mapping[str, bytes | None]) -> None:
        """Apply changes atomically. None deletes an entry.

        Deletions alone are not synced: a power cut then repeats a delivery, as any crash during one does.
        """
        has_bodies = any(body is not None for body in changes.values())
        with store_errors(self._path):
            connection = self._connect()
            with connection.watch.writing(), connection:
                connection.execute(f"PRAGMA synchronous = {'FULL' if has_bodies else 'NORMAL'}")
                connection.execute("BEGIN")
                for id, body in changes.items():
                    if body is None:
                        connection.execute("DELETE FROM entries WHERE id = ?", (id,))
                    else:
                        connection.execute(_PUT, (id, body))
                connection.watch.require_undisturbed()

    def close(self) -> None:
        """Close the file, and leave its WAL for the next run."""
        if self._connection is None:
            return
        is_replaced = False
        with suppress(OSError):
            is_replaced = self._find_files() != self._opened_files
        if not is_replaced:
            self._connection.close_without_checkpoint()  # a checkpoint takes two fsyncs
        else:
            disconnect(self._connection)
        self._connection = None

    def _connect(self) -> ExclusiveConnection:
        """Return the connection, or a new one if its files were deleted, replaced or changed by another program."""
        if self._connection is not None and self._connection.watch.is_outdated():
            disconnect(self._connection)
            self._connection = None
        if self._connection is not None and self._find_files() != self._opened_files:
            with suppress(sqlite3.Error):  # empties and releases the WAL, which a later `close` might not
                self._connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()
                self._connection.execute("PRAGMA journal_mode = DELETE").fetchall()
            disconnect(self._connection)
            self._connection = None
        if self._connection is None:
            self._connection = self._open()
            self._opened_files = self._find_files()
        return self._connection

    def _open(self) -> ExclusiveConnection:
        if not exists(self._path):
            self._path.parent.mkdir(0o700, exist_ok=True)
            remove_database(self._path)  # the WAL of a deleted file
            os.close(os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600))
            sync_path(self._path.parent.parent)
        with ExitStack() as undo:
            connection = open_exclusively(self._path)
            undo.callback(disconnect, connection)
            connection.execute("PRAGMA fullfsync = ON")  # macOS: fsync alone stops at the drive's cache
            connection.execute("PRAGMA journal_mode = WAL").fetchall()
            connection.execute("PRAGMA synchronous = FULL")  # the default depends on how SQLite was built
            if connection.execute("SELECT * FROM sqlite_master").fetchall():
                rewrite_once(connection, self._path)
            else:
                with connection:
                    connection.execute("BEGIN")
                    connection.execute(_CREATE)
                    mark_rewritten(connection)
            connection.watch.remember()
            undo.pop_all()
        return connection

    def _find_files(self) -> list[FileNumber | None]:
        return [read_file_number(self._path), read_file_number(Path(f"{self._path}{LOG_SUFFIX}"))]
