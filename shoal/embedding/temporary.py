"""Temporary data directories, and cleanup of those that killed processes left behind."""

import os
import shutil
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from shoal.node.process.presence import exists
from shoal.node.storage.error import StoreError
from shoal.node.storage.lock import LOCK_FILE_NAME, DirectoryLock

PREFIX = "shoal-"
STARTED_WITHIN_S = 60.0
"""A younger directory may belong to a node that has not locked it yet."""


@contextmanager
def temporary_directory() -> Iterator[Path]:
    """Create a parent for the data directory `node`, and remove it on exit. Abandoned ones are removed first."""
    remove_abandoned()
    directory = Path(tempfile.mkdtemp(prefix=PREFIX))  # a TemporaryDirectory is removed by forked children, too
    try:
        yield directory
    finally:
        shutil.rmtree(directory, ignore_errors=True)


def remove_abandoned() -> None:
    """Remove this user's temporary directories whose node is no longer running."""
    for directory in Path(tempfile.gettempdir()).glob(f"{PREFIX}*"):
        node = directory / "node"
        try:
            status = directory.lstat()
            is_young = time.time() - status.st_mtime < STARTED_WITHIN_S
            if status.st_uid != os.geteuid() or is_young or not exists(node / LOCK_FILE_NAME):
                continue
            DirectoryLock.acquire(node).release()
        except OSError, StoreError:  # its node is running
            continue
        shutil.rmtree(directory, ignore_errors=True)
