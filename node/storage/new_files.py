"""Cleans up the data directory after a failed first start or a failed restore."""

from contextlib import suppress
from pathlib import Path

from shoal.node.process.presence import is_missing
from shoal.node.storage.file import draft_of
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME, INNER_NAME, LOCK_FILE_NAME
from shoal.node.storage.schema import remove_database
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME

KEY_FILE_NAME = "cluster.key"
"""An up-to-date export of the keyring. Other nodes can join with a copy of it."""
INHERITANCE_FILE_NAME = "inherited.json"
"""A copy of the settings that came with a join token, so that losing the database does not turn them off."""
HOST_CERTIFICATE_FILE_NAME = "https.pem"
"""The certificate from automatic TLS, with its key."""

JOURNAL_NAME = "journal.db"
SPOOL_SUFFIX = "-spool"

_JOURNAL_FILES = (JOURNAL_NAME, f"{JOURNAL_NAME}-journal", JOURNAL_NAME + SPOOL_SUFFIX)
_SECRET_FILES = (KEY_FILE_NAME, ADMIN_TOKEN_FILE_NAME, HOST_CERTIFICATE_FILE_NAME)
_NODE_FILES = (*_JOURNAL_FILES, *_SECRET_FILES, INHERITANCE_FILE_NAME, IDENTITY_FILE_NAME)
"""In the order of removal. The identity file goes last, because it marks the others as remains of a restore."""


class NewFiles:
    """Tracks which of a node's files and directories did not exist before. Nothing else is ever removed."""

    def __init__(self, data_dir: Path) -> None:
        """Record the missing directories and lock files; call this before the data directory is prepared."""
        inner = data_dir / INNER_NAME
        self._directories = _missing(inner, *inner.parents)
        self._locks = _missing(data_dir / LOCK_FILE_NAME, inner / LOCK_FILE_NAME)
        self._databases: list[Path] = []
        self._files: list[Path] = []
        self.keeps_identity = False

    def on_locked(self, database: Path) -> None:
        """Record the files to remove. `database` is the path of a missing or empty database.

        Only the lock holder can tell its own files from those of an agent that starts at the same time.
        """
        directory = database.parent
        self._databases = [database, draft_of(database)]
        self._files = _missing(*(directory / name for name in _NODE_FILES))
        self._files += [lock for lock in self._locks if lock.parent == directory]

    def remove(self) -> None:
        """Remove the new files, and the new directories if they are empty. Call this before releasing the lock."""
        for database in self._databases:
            remove_database(database)
        for file in self._files:
            if not (self.keeps_identity and file.name == IDENTITY_FILE_NAME):
                with suppress(OSError):
                    file.unlink()
        for directory in self._directories:
            with suppress(OSError):
                directory.rmdir()


def _missing(*paths: Path) -> list[Path]:
    return [path for path in paths if is_missing(path, follow_symlinks=False)]
