"""Small secret files: the node's identity, the admin token, key files.

Those of the data directory have mode 0600 and are written whole or not at all: to a file beside them, synced, then
renamed. `node.storage.file_access` checks who may read and write a file before its content is used.
"""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from shoal.decoding import EncodingError
from shoal.node.process.regular_file import open_file
from shoal.node.storage.error import StoreError, os_sentence
from shoal.node.storage.file import decode_token, sync_path
from shoal.node.storage.file_access import (
    ADMIN_TOKEN_FILE_NAME,
    SECRET_SIZE_MAX,
    explain_exposure,
    explain_owner,
)
from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.identity import Identity

IDENTITY_FILE_NAME = "identity.key"
TOKEN_SIZE = 32
"""Random bytes of a token."""

_ADMIN_TOKEN = re.compile(r"[A-Za-z0-9_-]{32,}")
"""An operator may write a token of another form; a shorter one could be guessed."""


def read_secret(path: Path, size_max: int = SECRET_SIZE_MAX) -> bytes | None:
    """Read a secret that a person passes to a command; None if there is no file.

    Raises:
        StoreError: unreadable, larger than `size_max` bytes, or open to other users.
    """
    return _read(path, size_max, explain_exposure)


def read_node_secret(path: Path, size_max: int = SECRET_SIZE_MAX) -> bytes | None:
    """Read a secret that decides who a node is, or whom it admits or obeys; None if there is no file.

    Raises:
        StoreError: as `read_secret`, or the file belongs to another user than this process's and root.
    """
    return _read(path, size_max, lambda path, status: explain_owner(path, status) or explain_exposure(path, status))


def _read(path: Path, size_max: int, explain: Callable[[Path, os.stat_result], str]) -> bytes | None:
    try:
        with open_file(path) as file:
            if exposure := explain(path, os.fstat(file.fileno())):
                raise StoreError(exposure)
            data = file.read(size_max + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StoreError(os_sentence(error, path, "read")) from None
    if len(data) > size_max:
        raise StoreError(f"{path} is larger than {size_max} bytes: it is another file")
    return data


def write_secret(path: Path, data: bytes, draft: Path | None = None) -> None:
    """Write a secret file so that after any crash it has its old or its new content; `draft` as `place_secret`.

    Raises:
        StoreError: the disk is full, or the directory cannot be written; the old content stays.
    """
    place_secret(path, data, draft)
    try:
        sync_path(path.parent)
    except OSError as error:
        raise StoreError(os_sentence(error, path, "written")) from None


def place_secret(path: Path, data: bytes, draft: Path | None = None, *, is_synced: bool = True) -> None:
    """Write a secret file as `write_secret`, for a caller that syncs the directory.

    Until then a power cut may take its name, and without `is_synced` its content, too: for what can be created again.
    The draft, a file beside it, is overwritten; by default it has the same name with `.new`.

    Raises:
        StoreError: as `write_secret`.
    """
    draft = draft or path.with_name(path.name + ".new")
    try:
        with suppress(FileNotFoundError):
            draft.unlink()  # left by a crash
        descriptor = os.open(draft, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(data)
            file.flush()
            if is_synced:
                os.fsync(file.fileno())
        draft.replace(path)
    except BaseException as error:  # Ctrl-C, too
        with suppress(OSError):
            draft.unlink()
        if isinstance(error, OSError):
            raise StoreError(os_sentence(error, path, "written")) from None
        raise


def open_identity(data_dir: Path, now_ms: int, entropy: Callable[[int], bytes]) -> Identity:
    """Read the node's identity, or create one at the first start; `now_ms` is unix time, for a new id.

    The store of the same directory must be open: its lock prevents two agents from creating two identities. A power cut
    may take a new file until the directory is synced.

    Raises:
        StoreError: the file is unreadable, damaged or open to others, or cannot be written.
    """
    identity = read_identity(data_dir)
    if identity is None:
        identity = Identity.generate(now_ms, entropy)
        place_secret(data_dir / IDENTITY_FILE_NAME, identity.to_bytes())
    return identity


def read_identity(data_dir: Path) -> Identity | None:
    """Read the node's identity; None if there is no file.

    Raises:
        StoreError: the file is unreadable, damaged or open to others.
    """
    path = data_dir / IDENTITY_FILE_NAME
    blob = read_node_secret(path)
    if blob is None:
        return None
    try:
        return Identity.from_bytes(blob)
    except MalformedMessage as error:
        raise StoreError(f"{path}: {error}; put a copy back, or move the file away to start as a new member") from None


def read_admin_token(data_dir: Path) -> str | None:
    """Read the admin token; None if there is no file.

    Raises:
        StoreError: the file is unreadable, holds no token, or is open to others.
    """
    path = data_dir / ADMIN_TOKEN_FILE_NAME
    held = read_node_secret(path)
    if held is None:
        return None
    try:
        token = decode_token(held)
    except EncodingError as error:
        raise StoreError(f"{path} holds no token: it is {error}") from None
    if not _ADMIN_TOKEN.fullmatch(token):
        raise StoreError(f"{path} holds no token: move it away, and the next start makes a new one")
    return token


def make_admin_token(data_dir: Path, entropy: Callable[[int], bytes]) -> str:
    """Write a fresh admin token: 64 hex letters. A power cut may take it until the directory is synced.

    Raises:
        StoreError: as `write_secret`.
    """
    token = entropy(TOKEN_SIZE).hex()
    place_secret(data_dir / ADMIN_TOKEN_FILE_NAME, token.encode() + b"\n")
    return token


def set_aside(path: Path) -> bool:
    """Rename a secret file, so that a start no longer finds it; False: there is none.

    `put_back` undoes it. A rename needs no space, so a full disk does not stop it half-way.

    Raises:
        StoreError: the directory cannot be written; the file stays.
    """
    try:
        path.rename(_aside(path))
    except FileNotFoundError:
        return False
    except OSError as error:
        raise StoreError(os_sentence(error, path, "removed")) from None
    try:
        sync_path(path.parent)
    except OSError as error:
        put_back(path)
        raise StoreError(os_sentence(error, path, "removed")) from None
    return True


def put_back(path: Path) -> None:
    """Undo `set_aside`; errors are ignored."""
    with suppress(OSError):
        _aside(path).rename(path)
        sync_path(path.parent)


def drop_aside(path: Path) -> None:
    """Delete a file that was set aside, by this process or one that was killed."""
    with suppress(OSError):
        _aside(path).unlink()


def _aside(path: Path) -> Path:
    return path.with_name(path.name + ".gone")
