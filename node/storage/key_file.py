"""Reading and creating key files: a cluster's key, or the signing key of a license issuer or an operator.

These paths come from the user, so every problem raises InvalidRequest. An existing file is never overwritten.
"""

import os
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from shoal.node.clock import unix_ms
from shoal.node.process.shell import quote_path
from shoal.node.runtime.decoding import decode_text
from shoal.node.storage.error import StoreError
from shoal.node.storage.file import write_new_file
from shoal.node.storage.secret_file import read_secret
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.swim.keys.key_file import KEY_FILE_SIZE_MAX, encode_key_file, parse_key_file
from shoal.protocol.swim.keys.keyring import Keyring

T = TypeVar("T")


def write_key_file(file: Path) -> None:
    """Write a fresh cluster id and key to a new file with mode 0600."""
    write_new_file(file, encode_key_file(Keyring.generate(unix_ms(), os.urandom)), 0o600)


def write_signing_key(file: Path) -> SigningKey:
    """Write a fresh signing key to a new file with mode 0600, and return it."""
    key = SigningKey.generate(os.urandom)
    write_new_file(file, key.encode_file(), 0o600)
    return key


def read_key_file(path: Path) -> Keyring:
    """Read the key file that a node is started with."""
    try:
        raw = read_secret(path, KEY_FILE_SIZE_MAX, check_owner=True)
    except StoreError as error:
        raise InvalidRequest(f"the key file {error}") from None
    if raw is None:
        raise InvalidRequest(
            f"the key file {path} does not exist: "
            f"copy it from a member, or run `shoal keys new {quote_path(path)}` to create a new cluster"
        )
    return _parse(path, raw, parse_key_file, "key file")


def read_signing_key(path: Path) -> SigningKey:
    """Read the signing key of a license issuer or an operator."""
    try:
        raw = read_secret(path)
    except StoreError as error:
        raise InvalidRequest(str(error)) from None
    if raw is None:
        raise InvalidRequest(f"{path} cannot be read: no such file")
    return _parse(path, raw, SigningKey.parse_file, "signing key file")


def _parse(path: Path, raw: bytes, parse: Callable[[str], T], noun: str) -> T:
    try:
        return parse(decode_text(raw))
    except InvalidRequest as error:
        raise InvalidRequest(f"{path}: {error}") from None
    except ValueError as error:
        raise InvalidRequest(f"{path} is not a {noun}: it is {error}") from None
