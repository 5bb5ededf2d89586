"""Validates PEM certificates and keys before OpenSSL reads them, because its errors don't name the file."""

import logging
import os
import re
from contextlib import suppress
from pathlib import Path

from shoal.node.process.regular_file import open_file
from shoal.node.runtime.decoding import EncodingError, decode_text
from shoal.node.storage.file_access import explain_exposure, explain_owner, explain_unreadable

CHAIN_SIZE_MAX = 1_048_576
"""A chain is a few certificates of 2 KB each, so anything larger is the wrong file."""
BUNDLE_SIZE_MAX = 4 * 1_048_576
"""A system's CA bundle is about 256 KiB."""

_DER_START = re.compile(rb"\x30[\x81\x82]|\x30.\x02\x01", re.DOTALL)
"""An ASN.1 sequence that is long, or starts with a version number."""
_CERTIFICATE = re.compile(r"^-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", re.DOTALL | re.MULTILINE)
_PASSPHRASE = re.compile(r"-----BEGIN ENCRYPTED |Proc-Type: *4, *ENCRYPTED")


class BadPem(ValueError):
    """A file is unreadable, too large or not the expected kind of PEM."""


def read_certificates(path: Path, size_max: int = CHAIN_SIZE_MAX) -> str:
    """Return a file of one or more certificates as ASCII text, which the `ssl` module requires."""
    pem, _ = _read(path, size_max)
    if "-----BEGIN CERTIFICATE-----" not in pem:
        raise BadPem(f"{path} contains no PEM certificate (-----BEGIN CERTIFICATE-----)")
    return pem.encode("ascii", errors="ignore").decode()  # comments may have any characters


def first_certificate(pem: str) -> str:
    """Return the first certificate in a text, without any chain or key beside it. Empty if there is none."""
    found = _CERTIFICATE.search(pem)
    return f"{found[0]}\n" if found else ""


def all_certificates(pem: str) -> list[str]:
    """Return each certificate in a text, with Unix line endings, and without any key or comment beside it."""
    return ["\n".join(found.splitlines()) + "\n" for found in _CERTIFICATE.findall(pem)]


def read_private_key(path: Path) -> str:
    """Return a file's text. Raise BadPem unless it has an unencrypted private key that other users cannot read."""
    pem, status = _read(path, CHAIN_SIZE_MAX)
    if "PRIVATE KEY-----" not in pem:
        raise BadPem(f"{path} contains no PEM private key (-----BEGIN PRIVATE KEY-----)")
    if _PASSPHRASE.search(pem):  # OpenSSL would prompt for it at the terminal, and the node would wait
        raise BadPem(f"the key in {path} has a passphrase: use an unencrypted key")
    if exposure := explain_exposure(path, status):
        raise BadPem(exposure)
    return pem


def read_own_key(path: Path) -> str:
    """Like `read_private_key`, with a warning if another user owns the file. A tool that renews it may have to."""
    pem = read_private_key(path)
    with suppress(OSError):
        if exposure := explain_owner(path, path.stat()):
            logging.getLogger("shoal.tls").warning("%s", exposure)
    return pem


def _read(path: Path, size_max: int) -> tuple[str, os.stat_result]:
    try:
        with open_file(path) as file:
            pem = file.read(size_max + 1)
            status = os.fstat(file.fileno())
    except OSError as error:
        raise BadPem(explain_unreadable(path, error)) from None
    if len(pem) > size_max:
        raise BadPem(f"{path} is larger than {size_max} bytes: check that it is the right file")
    if _DER_START.match(pem):
        raise BadPem(f"{path} is binary (DER or PKCS #12): convert it to PEM")
    try:
        return decode_text(pem), status
    except EncodingError as error:
        raise BadPem(f"{path} is {error}") from None
