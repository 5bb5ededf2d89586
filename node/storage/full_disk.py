"""Opens a database on a disk that is too full for SQLite, so that a member can restart there.

SQLite creates a write-ahead log (WAL) even to read. A full btrfs, or a disk without free inodes, cannot create even an
empty file. The node then starts from a copy in memory, and `Database` opens the file at the first write that can.
"""

import errno
import sqlite3
from pathlib import Path

from shoal.node.storage.error import StoreError, store_errors
from shoal.node.storage.schema import LOG_SUFFIX, check_database, connect
from shoal.node.storage.snapshot import load_snapshot


def connect_or_copy(path: Path) -> tuple[sqlite3.Connection, bool]:
    """Open a database, and return whether it is a copy in memory."""
    try:
        return connect(path), False
    except StoreError:
        if not _lacks_space_for(Path(f"{path}{LOG_SUFFIX}")):
            raise
    copy = load_snapshot(path)
    with store_errors(path, "read"):
        check_database(copy, path)
    return copy, True


def _lacks_space_for(file: Path) -> bool:
    try:
        file.touch(mode=0o600, exist_ok=False)
        file.unlink()
    except OSError as error:
        return error.errno in (errno.ENOSPC, errno.EDQUOT)
    return False
