"""Finds the API token in a token file or in the data directory of a local agent."""

import os
import re
from pathlib import Path
from urllib.parse import urlsplit

from shoal.client.directory_token import DirectoryToken
from shoal.client.error import ClientError
from shoal.node.process.presence import is_candidate
from shoal.node.process.regular_file import open_file
from shoal.node.runtime.decoding import EncodingError
from shoal.node.storage.file import decode_token
from shoal.node.storage.file_access import (
    ADMIN_TOKEN_FILE_NAME,
    INNER_NAME,
    LOCK_FILE_NAME,
    SECRET_SIZE_MAX,
    explain_exposure,
)
from shoal.node.storage.http_url import read_url
from shoal.protocol.address import is_loopback
lazy from shoal.node.config.config import default_data_dir as of_agent
lazy from shoal.node.config.parse import ConfigError

SERVICE_DATA_DIR = Path("/var/lib/shoal")
"""The data directory of the systemd unit."""
TOKEN = re.compile(r"[A-Za-z0-9._~+/=-]+")
"""The syntax of a bearer token (RFC 6750)."""


def find_token(
    url: str,
    token_file: Path | None,
    data_dir: Path | None,
    *,
    is_directory_typed: bool = False,
    has_address: bool = True,
) -> tuple[str, str]:
    """Return the token for an agent, and its origin for error messages ("in PATH"). Both may be empty.

    A data directory that comes from the environment need not contain a token: units and images set the variable for all
    commands, including those that need none, and the operator may have revoked the token.

    A data directory's token may go to a server other than its agent only if the user gave both `token_file` and the
    address (`has_address`).

    Raises:
        ClientError: if a file or directory that the user named has no usable token.
    """
    if token_file is not None and (has_address or find_owning_directory(token_file) is None):
        return read_token(token_file, is_named=True), f"in {token_file}"
    if (path := token_file or find_token_file(url, data_dir)) is None:
        return "", ""
    return read_directory_token(path, is_named=is_directory_typed or token_file is not None), f"in {path}"


def read_directory_token(path: Path, *, is_named: bool) -> DirectoryToken:
    """Like `read_token`, for a token that only the agent in the file's directory may receive."""
    token = DirectoryToken(read_token(path, is_named=is_named))
    token.file = path
    return token


def find_owning_directory(file: Path | None) -> Path | None:
    """Return the data directory whose admin token this file is, or None for any other file, such as a copy."""
    if file is None or file.name != ADMIN_TOKEN_FILE_NAME:
        return None
    return file.parent if is_candidate(file.with_name(LOCK_FILE_NAME)) else None


def find_token_file(url: str, data_dir: Path | None) -> Path | None:
    """Return the path of the admin token that is most likely to belong to a URL, or None for a remote agent."""
    for directory in candidate_directories(data_dir):
        if read_url(directory, trusts_owner=True) == url and is_candidate(directory / ADMIN_TOKEN_FILE_NAME):
            return directory / ADMIN_TOKEN_FILE_NAME
    if data_dir is None and not is_loopback(urlsplit(url).hostname or ""):
        return None
    return find_in_data_dir(ADMIN_TOKEN_FILE_NAME, data_dir)


def find_in_data_dir(name: str, data_dir: Path | None) -> Path:
    """Return the path of a local agent's file. Without `data_dir`, try the default directory and then systemd's."""
    paths = [directory / name for directory in candidate_directories(data_dir)]
    return next(filter(is_candidate, paths), paths[0])


def candidate_directories(data_dir: Path | None) -> list[Path]:
    """Return the directories in which a local agent may keep its files, in order of preference."""
    directories = [data_dir] if data_dir else [found for found in (default_data_dir(), SERVICE_DATA_DIR) if found]
    return [inner for directory in directories for inner in (directory, directory / INNER_NAME)]


def read_token(path: Path, *, is_named: bool) -> str:
    """Read a token file. An unreadable file yields an empty string, unless the user named it.

    Raises:
        ClientError: if a named file is unreadable, or the file is accessible to other users or contains no token.
    """
    try:
        with open_file(path) as file:
            exposure = explain_exposure(path, os.fstat(file.fileno()))
            raw = file.read(SECRET_SIZE_MAX + 1)
    except OSError as error:
        if not is_named:
            return ""
        if isinstance(error, FileNotFoundError):
            if path.name != ADMIN_TOKEN_FILE_NAME:
                raise ClientError(f"{path} does not exist") from None
            hint = "pass the data directory of a local agent, or use --token"
            raise ClientError(f"{path} does not exist: {hint}") from None
        raise ClientError(f"cannot read the token in {path}: {error.strerror}") from None
    if exposure:
        raise ClientError(exposure)
    try:
        token = decode_token(raw)
    except EncodingError as error:
        raise ClientError(f"{path} does not contain a token: it is {error}") from None
    if len(raw) > SECRET_SIZE_MAX or not TOKEN.fullmatch(token):
        raise ClientError(f"{path} does not contain a token")
    return token


def default_data_dir() -> Path | None:
    """Return the agent's default data directory, or None if there is no home directory."""
    try:
        return of_agent(os.environ)
    except ConfigError:
        return None
