"""Storage errors, with messages that tell the operator what to do."""

import errno
import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from shoal.protocol.escape import fit

TEXT_LENGTH_MAX = 200
"""How much of SQLite's own message to quote."""
FREE_SIZE_MIN = 4 << 20
"""A disk that cannot create a file counts as full below this many free bytes. btrfs never reports zero."""


class StoreError(Exception):
    """The data directory cannot be read or written. Previously acknowledged writes are intact."""


@contextmanager
def already_in_effect(change: str) -> Iterator[None]:
    """Make a StoreError say that a change, such as "the token is revoked", applies although its write failed."""
    try:
        yield
    except StoreError as error:
        raise StoreError(
            f"{change}, but this is not saved yet ({error}): the node keeps trying, but until it succeeds, the change "
            "would not survive a restart"
        ) from None


@contextmanager
def store_errors(path: Path, verb: str = "written") -> Iterator[None]:
    """Convert errors of the operating system and of SQLite to a StoreError about `path`, which cannot be `verb`."""
    try:
        yield
    except sqlite3.Error as error:
        raise StoreError(describe_sqlite_error(error, path)) from None
    except UnicodeDecodeError:  # SQLite's message quotes the damaged bytes
        raise StoreError(describe_damage("it contains invalid text", path)) from None
    except OSError as error:
        raise StoreError(describe_os_error(error, path, verb)) from None


def describe_os_error(error: OSError, path: Path, verb: str) -> str:
    """Explain why a path cannot be `verb` ("read", "written")."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return f"{path} cannot be {verb}: the disk is full"
    if isinstance(error, FileNotFoundError) and verb == "written":
        return f"{path} cannot be written: the directory {path.parent} does not exist"
    return f"{path} cannot be {verb}: {error.strerror or error}"


def describe_sqlite_error(error: sqlite3.Error, path: Path) -> str:
    """Explain a database error, based on SQLite's primary result code."""
    primary = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_OK) & 0xFF
    if primary in (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_PERM):
        return f"{path} cannot be opened: {_explain_failed_open(path)}"
    return _MESSAGES.get(primary, "{path} cannot be used: {error}").format(path=path, error=_one_line(str(error)))


def _explain_failed_open(path: Path) -> str:
    """Find out why SQLite could not open or create a database or a file next to it. SQLite does not report errno.

    This must not open the database, because closing it would release the process's locks on it.
    """
    try:
        os.close(os.open(path.parent, os.O_RDONLY | os.O_DIRECTORY))  # fails if no descriptor is left
        disk = os.statvfs(path.parent)
        files = [file for file in path.parent.iterdir() if file.name.startswith(path.name)]
    except OSError as error:
        return error.strerror or str(error)
    if disk.f_flag & os.ST_RDONLY:
        return os.strerror(errno.EROFS)
    for file in (path.parent, *files):
        if not os.access(file, os.R_OK | os.W_OK):
            return f"this user is not permitted to read and write {file}"
    if disk.f_files and not disk.f_favail:  # btrfs has no fixed number of inodes, and reports zero
        return "the disk is full (it has no free inodes)"
    if disk.f_bavail * disk.f_frsize < FREE_SIZE_MIN:
        return "the disk is full"
    return "the disk may be full or failing, or the process may have too many open files"


def describe_damage(found: str, path: Path) -> str:
    """Report a damaged database, quoting the last line of `found`."""
    return _DAMAGE_MESSAGE.format(path=path, error=_one_line((found.splitlines() or [""])[-1]))


def _one_line(text: str) -> str:
    """Return a message on one line: SQLite quotes the statements it cannot read, line breaks included."""
    return fit(" ".join("".join(char if char.isprintable() else " " for char in text).split()), TEXT_LENGTH_MAX)


_DAMAGE_MESSAGE = "{path} is damaged ({error}): restore it from a backup, or move it aside and restart with --join"
_MESSAGES = {
    sqlite3.SQLITE_CORRUPT: _DAMAGE_MESSAGE,
    sqlite3.SQLITE_NOTADB: _DAMAGE_MESSAGE,
    sqlite3.SQLITE_FULL: "{path} cannot be written: the disk is full",
    sqlite3.SQLITE_IOERR: "{path} cannot be read or written: {error}; the disk may be full or failing",
    sqlite3.SQLITE_READONLY: "{path} cannot be written: the file or its directory is read-only for this user",
    sqlite3.SQLITE_BUSY: "{path} is locked by another program: stop that program first",
}
