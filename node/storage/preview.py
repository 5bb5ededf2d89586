"""A dry run of opening a data directory, without locking or changing it. An agent may be running there."""

import os
from contextlib import suppress
from pathlib import Path

from shoal.node.process.presence import find_status, is_directory
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.error import StoreError, describe_os_error, store_errors
from shoal.node.storage.file_access import INNER_NAME, can_others_write, is_read_only
from shoal.node.storage.lock import DirectoryLock, check_volume
from shoal.node.storage.schema import check_database, migrate
from shoal.node.storage.secret_file import read_admin_token, read_identity
from shoal.node.storage.snapshot import load_snapshot
from shoal.node.storage.store import Store


def preview_store(data_dir: Path) -> Store | None:
    """Check a data directory, and return an in-memory copy of its store.

    Returns None if there is no database yet, or if it is that of another user, such as the service's.

    Raises:
        StoreError: the directory cannot be created or written, or a file in it is damaged.
    """
    with store_errors(data_dir, "read"):
        _check_directory(data_dir)
        candidates = (data_dir, data_dir / INNER_NAME)
        directory = next((one for one in candidates if _is_ours(one / DATABASE_NAME)), data_dir)
        if (
            os.access(directory, os.X_OK)
            and directory.stat().st_uid == os.geteuid()
            and not can_others_write(directory.stat())
        ):
            read_identity(directory)
            read_admin_token(directory)
    path = directory / DATABASE_NAME
    if not _is_ours(path):
        return None
    copy = load_snapshot(path)
    try:
        with store_errors(path, "read"):
            check_database(copy, path)
        migrate(copy, path)
    except StoreError:
        copy.close()
        raise
    return Store(path, DirectoryLock(path, -1), copy, is_draft=False)


def _is_ours(database: Path) -> bool:
    """Return whether a database exists and is not another user's. Raise StoreError if that is unknown."""
    with store_errors(database, "read"), suppress(PermissionError):
        status = find_status(database)
        return status is not None and (status.st_uid == os.geteuid() or os.access(database, os.R_OK))
    return False


def _check_directory(data_dir: Path) -> None:
    for nearest in (data_dir, *data_dir.absolute().parents):
        try:
            nearest.lstat()
            break
        except FileNotFoundError, NotADirectoryError:
            continue
        except PermissionError:
            return
        except OSError as error:
            raise StoreError(f"the data directory {describe_os_error(error, data_dir, 'created')}") from None
    if not is_directory(nearest):
        raise StoreError(f"the data directory {data_dir} cannot be used: {nearest} is not a directory")
    if nearest == data_dir:
        check_volume(data_dir, data_dir.stat())
    is_another_users = nearest == data_dir and nearest.stat().st_uid != os.geteuid()
    if is_read_only(nearest) or not (is_another_users or os.access(nearest, os.W_OK | os.X_OK)):
        raise StoreError(f"the data directory {data_dir} cannot be used: {nearest} is not writable")
