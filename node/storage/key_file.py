"""Key files that commands read and write without an agent: of a cluster, an issuer of licenses, an operator."""

import os
from pathlib import Path

from shoal.decoding import decode_text
from shoal.node.clock import unix_ms
from shoal.node.storage.error import StoreError
from shoal.node.storage.file import write_new_file
from shoal.node.storage.secret_file import read_secret
from shoal.protocol.error import InvalidRequest
from shoal.protocol.license.signing_key import SigningKey
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring


def write_key_file(file: Path) -> None:
    """Write a fresh cluster id and key to a new file of mode 0600.

    Raises:
        InvalidRequest: as `write_new_file`.
    """
    write_new_file(file, encode_key_file(Keyring.generate(unix_ms(), os.urandom)), 0o600)


def write_signing_key(file: Path) -> SigningKey:
    """Write a fresh signing key to a new file of mode 0600, and return it.

    Raises:
        InvalidRequest: as `write_new_file`.
    """
    key = SigningKey.generate(os.urandom)
    write_new_file(file, key.encode_file(), 0o600)
    return key


def read_signing_key(path: Path) -> SigningKey:
    """Read a signing key's file.

    Raises:
        InvalidRequest: one sentence: there is none, unreadable, open to other users, or damaged.
    """
    try:
        raw = read_secret(path)
    except StoreError as error:
        raise InvalidRequest(str(error)) from None
    if raw is None:
        raise InvalidRequest(f"{path} cannot be read: there is no such file")
    try:
        return SigningKey.parse_file(decode_text(raw))
    except InvalidRequest as error:
        raise InvalidRequest(f"{path}: {error}") from None
    except ValueError as error:
        raise InvalidRequest(f"{path} is no signing key file: it is {error}") from None
