"""Erases deleted rows from a database's files, because rows hold keys and the passwords of checks.

Every connection sets `secure_delete`, with which SQLite overwrites what it deletes. Three kinds of copy survive that:

* The write-ahead log (WAL) has earlier versions of the page. `empty_log` removes them.
* When SQLite moves rows between pages, it may leave a copy in the unused part of the former page. That happens to about
  one row in a thousand, and `refill` removes those copies.
* Releases up to 0.12.0 did not set `secure_delete`. `rewrite` removes what they have left, and the file is then marked,
  so that this happens once.

Each step is a transaction or a checkpoint, so a crash or a full disk loses no row. The functions raise sqlite3.Error.
"""

import logging
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from shoal.node.storage.error import describe_sqlite_error
from shoal.node.storage.rows import Table
from shoal.node.storage.schema import APPLICATION_ID

_RESERVE = "coalesce((SELECT value FROM meta WHERE key = 'reserve'), 0)"

_log = logging.getLogger("shoal.state")


def rewrite(connection: sqlite3.Connection) -> None:
    """Rewrite the whole file, so that it holds nothing but its rows."""
    try:
        connection.execute("VACUUM")
    finally:  # after a failure, this gives back the disk space
        _truncate_log(connection)


def refill(connection: sqlite3.Connection, table: Table) -> None:
    """Delete all rows of a table, which overwrites its pages, and insert them again."""
    with connection:
        connection.execute("BEGIN IMMEDIATE")
        connection.execute(f"CREATE TEMP TABLE kept AS SELECT * FROM {table.name}")
        connection.execute(f"DELETE FROM {table.name}")
        connection.execute(f"INSERT INTO {table.name} SELECT * FROM kept")
        connection.execute("DROP TABLE kept")


def empty_log(connection: sqlite3.Connection) -> None:
    """Copy the WAL into the main file, and start a new one."""
    _truncate_log(connection)
    # A write that changes nothing gives the WAL a header again, by which `snapshot` notices the next checkpoint.
    connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")


def _truncate_log(connection: sqlite3.Connection) -> None:
    connection.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()


@contextmanager
def postponed_on_failure(path: Path) -> Iterator[None]:
    """Log a failed `rewrite` instead of raising it. The database is intact, and usable as far as the disk allows."""
    try:
        yield
    except sqlite3.Error as error:
        _log.warning("deleted data will be erased at the next start: %s", describe_sqlite_error(error, path))


def is_state_erased(connection: sqlite3.Connection) -> bool:
    """Return whether `state.db` is free of what an earlier release has left.

    The mark is a copy of the incarnation reserve, which every release raises at every start. A rollback to a release
    that does not renew the mark therefore invalidates it.
    """
    query = f"SELECT * FROM meta WHERE key = 'erased_at_reserve' AND value = {_RESERVE}"
    return bool(connection.execute(query).fetchall())


def mark_state_erased(connection: sqlite3.Connection) -> None:
    """Set the mark of `is_state_erased`, or renew it after the reserve has changed."""
    connection.execute(f"INSERT OR REPLACE INTO meta VALUES ('erased_at_reserve', {_RESERVE})")


def rewrite_once(connection: sqlite3.Connection, path: Path) -> None:
    """Rewrite a journal or a webhook's queue, unless it has the mark: an application ID, which 0.12.0 did not set."""
    with postponed_on_failure(path):
        if not connection.execute("PRAGMA application_id").fetchall()[0][0]:
            rewrite(connection)
            mark_rewritten(connection)


def mark_rewritten(connection: sqlite3.Connection) -> None:
    """Set the mark of `rewrite_once`. A new file gets it when it is created."""
    connection.execute(f"PRAGMA application_id = {APPLICATION_ID}")
