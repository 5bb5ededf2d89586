"""Finds out, for a reload, whether this host has gained or lost the CA's key."""

import os

import msgspec

from shoal.node.config.config import Config
from shoal.node.tls.authority import KEY_FILE_NAME, Authority, find_key_file, load_issuer, systemd_key_file
from shoal.protocol.error import InvalidRequest


class KeyChange(msgspec.Struct, frozen=True):
    """The CA to switch to, if any, and what to add to the reload's report."""

    authority: Authority | None = None
    lines: tuple[str, ...] = ()
    restart: tuple[str, ...] = ()


def find_key_change(current: Authority | None, fresh: Config) -> KeyChange:
    """Read the key. As at a start, an unusable one is reported and does not reject the configuration."""
    if current is None:
        return KeyChange()
    was_signer = current.issuer is not None
    key_file = find_key_file(fresh)
    if key_file is None:
        line = f"{KEY_FILE_NAME} is gone, so this host no longer signs certificates"
        return KeyChange(Authority(current.certificate), (line,)) if was_signer else KeyChange()
    try:
        issuer = load_issuer(current.certificate, key_file)
    except InvalidRequest as error:
        if key_file == systemd_key_file() and not os.access(key_file, os.R_OK):
            return KeyChange(restart=(KEY_FILE_NAME,))
        return KeyChange(lines=(f"{error}; it keeps the former key until it restarts" if was_signer else str(error),))
    line = f"this host now signs the cluster's certificates with {key_file}"
    return KeyChange() if was_signer else KeyChange(Authority(current.certificate, issuer), (line,))
