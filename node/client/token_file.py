"""The token for an agent: given, in a file, or found in the data directory of an agent on this machine."""

import os
import re
from ipaddress import ip_address
from pathlib import Path
from urllib.parse import urlsplit

from shoal.decoding import EncodingError
from shoal.node.client.error import ClientError
from shoal.node.process.regular_file import open_file
from shoal.node.storage.file import decode_token
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME, INNER_NAME, SECRET_SIZE_MAX, explain_exposure

SERVICE_DATA_DIR = Path("/var/lib/shoal")
"""Of the agent that systemd runs: root can read its token."""
TOKEN = re.compile(r"[A-Za-z0-9._~+/=-]+")
"""What may stand behind "Bearer" in a request (RFC 6750)."""


def find_token(
    url: str, token_file: Path | None, data_dir: Path | None, *, is_directory_typed: bool = False
) -> tuple[str, str]:
    """Return the token for the agent at a URL, and where it is from, as words after "the token"; both may be empty.

    A directory that is named by a variable may be without a token: services and images set that for all commands, also
    for those that need none, and an operator may have revoked the token.

    Raises:
        ClientError: a file or directory that the user named has no token that can be used.
    """
    if token_file is not None:
        return read_token(token_file, is_named=True), f"in {token_file}"
    path = find_token_file(url, data_dir)
    return ("", "") if path is None else (read_token(path, is_named=is_directory_typed), f"in {path}")


def find_token_file(url: str, data_dir: Path | None) -> Path | None:
    """Return where the admin token of an agent on this machine would be; None if none is to be used.

    A token that the user did not name is sent to this machine alone.
    """
    if data_dir is None and not _is_loopback(urlsplit(url).hostname or ""):
        return None
    return find_in_data_dir(ADMIN_TOKEN_FILE_NAME, data_dir)


def find_in_data_dir(name: str, data_dir: Path | None) -> Path:
    """Return where a file of an agent on this machine is, or would be.

    Without a directory it is searched for in the default one, and then in that of the system's service.
    """
    directories = [data_dir] if data_dir else [found for found in (default_data_dir(), SERVICE_DATA_DIR) if found]
    paths = [inner / name for directory in directories for inner in (directory, directory / INNER_NAME)]
    return next((path for path in paths if os.access(path, os.F_OK)), paths[0])  # `exists` may raise: no permission


def read_token(path: Path, *, is_named: bool) -> str:
    """Read a token's file; empty if the user did not name it and cannot read it.

    Raises:
        ClientError: it was named and cannot be read, is open to other users, or holds no token.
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
                raise ClientError(f"there is no {path}") from None
            hint = "give the data directory of an agent on this machine, or --token"
            raise ClientError(f"there is no {path}: {hint}") from None
        raise ClientError(f"the token in {path} cannot be read: {error.strerror}") from None
    if exposure:
        raise ClientError(exposure)
    try:
        token = decode_token(raw)
    except EncodingError as error:
        raise ClientError(f"{path} does not hold a token: it is {error}") from None
    if len(raw) > SECRET_SIZE_MAX or not TOKEN.fullmatch(token):
        raise ClientError(f"{path} does not hold a token")
    return token


def default_data_dir() -> Path | None:
    """Return the data directory of an agent without --data-dir; None if there is no home directory."""
    from shoal.node.config.config import default_data_dir as of_agent
    from shoal.node.config.parse import ConfigError

    try:
        return of_agent(os.environ)
    except ConfigError:
        return None


def _is_loopback(host: str) -> bool:
    if host == "localhost":
        return True
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return False
