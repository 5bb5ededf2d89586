"""Small secret files: the node's identity, the admin token and key files.

They are written atomically with mode 0600. Their owner and mode are checked (`file_access`) before they are read.
"""

import os
import re
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path

from shoal.node.process.presence import exists
from shoal.node.process.regular_file import open_file
from shoal.node.runtime.decoding import EncodingError
from shoal.node.storage.credential import PLACEHOLDER_SIZE
from shoal.node.storage.error import StoreError, store_errors
from shoal.node.storage.file import decode_token, replace_file, sync_path
from shoal.node.storage.file_access import (
    ADMIN_TOKEN_FILE_NAME,
    CREDENTIALS_VARIABLE,
    SECRET_SIZE_MAX,
    explain_exposure,
    explain_owner,
    explain_unreadable,
)
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.security.identity import Identity

IDENTITY_FILE_NAME = "identity.key"
UNFINISHED_RESTORE = b"shoal restore has not finished\n"
"""The content of the identity file during a restore. No release starts with it; see `node.storage.backup`."""
TOKEN_SIZE = 32
"""Random bytes of a token."""

_ADMIN_TOKEN = re.compile(r"[A-Za-z0-9_-]{32,}")
"""Operators may supply their own token, as long as it is too long to guess."""


def read_secret(path: Path, size_max: int = SECRET_SIZE_MAX, *, check_owner: bool = False) -> bytes | None:
    """Read a secret file, or return None if it does not exist.

    Pass `check_owner` for a file that decides a node's identity or whom it trusts: it must belong to this user or root.

    Raises:
        StoreError: the file is unreadable, larger than `size_max` bytes, or accessible to other users.
    """
    try:
        with open_file(path) as file:
            status = os.fstat(file.fileno())
            if exposure := (check_owner and explain_owner(path, status)) or explain_exposure(path, status):
                raise StoreError(exposure)
            data = file.read(size_max + 1)
    except FileNotFoundError:
        return None
    except OSError as error:
        raise StoreError(explain_unreadable(path, error)) from None
    if len(data) > size_max:
        raise StoreError(f"{path} is larger than {size_max} bytes: check that it is the right file")
    return data


def parse_secret[T](
    path: Path,
    parse: Callable[[bytes], T],
    prefix: str = "",
    size_max: int = SECRET_SIZE_MAX,
    *,
    check_owner: bool = True,
    missing: str = "does not exist",
) -> T:
    """Read and parse a secret file that the user named, or raise InvalidRequest. `prefix` says what the file is for."""
    try:
        if (raw := read_secret(path, size_max, check_owner=check_owner)) is None:
            raise StoreError(f"{path} {missing}")
        return parse(raw)
    except StoreError as error:
        raise InvalidRequest(f"{prefix}{error}") from None
    except EncodingError as error:
        raise InvalidRequest(f"{prefix}{path} cannot be used: it is {error}") from None
    except (MalformedMessage, ValueError) as error:
        raise InvalidRequest(f"{path}: {error}") from None


def is_placeholder(path: Path) -> bool:
    """Return whether a path is the blank credential that the systemd unit supplies in place of a missing file."""
    with suppress(OSError):
        return str(path.parent) == os.environ.get(CREDENTIALS_VARIABLE) and path.stat().st_size <= PLACEHOLDER_SIZE
    return False


def write_secret(path: Path, data: bytes, *, sync: bool = True, sync_directory: bool = True) -> None:
    """Replace a secret file atomically: after a crash or a StoreError it has either its old or its new content.

    Pass `sync_directory=False` if the caller syncs the directory later, and also `sync=False` for a file that can be
    recreated after a power cut.
    """
    with store_errors(path):
        replace_file(path, data, sync=sync)
        if sync_directory:
            sync_path(path.parent)


def open_identity(data_dir: Path, now_ms: int, entropy: Callable[[int], bytes]) -> Identity:
    """Read the node's identity, or create one dated `now_ms` (unix time) at the first start.

    The caller must hold the directory lock, so that two agents cannot both create one, and must sync the directory.
    """
    identity = read_identity(data_dir)
    if identity is None:
        identity = Identity.generate(now_ms, entropy)
        write_secret(data_dir / IDENTITY_FILE_NAME, identity.to_bytes(), sync_directory=False)
    return identity


def read_identity(data_dir: Path) -> Identity | None:
    """Read the node's identity, or return None if there is no file."""
    path = data_dir / IDENTITY_FILE_NAME
    blob = read_secret(path, check_owner=True)
    if blob is None:
        return None
    if blob == UNFINISHED_RESTORE:
        raise StoreError(
            f"a restore into {data_dir} has not finished: run `shoal restore` again, "
            "or empty the directory to start as a new member"
        )
    try:
        return Identity.from_bytes(blob)
    except MalformedMessage as error:
        raise StoreError(
            f"{path}: {error}; restore the file from a backup, or move it aside to start as a new member"
        ) from None


def read_admin_token(data_dir: Path) -> str | None:
    """Read the admin token, or return None if there is no file."""
    path = data_dir / ADMIN_TOKEN_FILE_NAME
    held = read_secret(path, check_owner=True)
    if held is None:
        return None
    try:
        token = decode_token(held)
    except EncodingError as error:
        raise StoreError(f"{path} does not contain a token: it is {error}") from None
    if not _ADMIN_TOKEN.fullmatch(token):
        raise StoreError(f"{path} does not contain a token: move it aside and restart to create a new one")
    return token


def make_admin_token(data_dir: Path, entropy: Callable[[int], bytes]) -> str:
    """Write and return a new admin token of 64 hex digits. The caller must sync the directory."""
    token = entropy(TOKEN_SIZE).hex()
    write_secret(data_dir / ADMIN_TOKEN_FILE_NAME, token.encode() + b"\n", sync_directory=False)
    return token


def remove_secret(path: Path, *, keeps_copy: bool = False) -> None:
    """Durably remove a secret file, if it exists. With `keeps_copy` it becomes NAME.gone, or NAME.gone.2 and so on."""
    with store_errors(path, "removed"), suppress(FileNotFoundError):
        if keeps_copy:
            names = (f"{path}.gone" if number == 1 else f"{path}.gone.{number}" for number in count(1))
            path.rename(next(name for name in names if not exists(Path(name), follow_symlinks=False)))
        else:
            path.unlink(missing_ok=True)  # an earlier attempt may have failed to sync
        sync_path(path.parent)
