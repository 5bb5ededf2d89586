"""Certificates and private keys in PEM, checked before OpenSSL reads them: its own errors name no file."""

import os
import re
from pathlib import Path

from shoal.decoding import EncodingError, decode_text
from shoal.node.process.regular_file import open_file
from shoal.node.storage.error import os_sentence
from shoal.node.storage.file_access import explain_exposure

CHAIN_SIZE_MAX = 1_048_576
"""A chain has a few certificates of 2 KB; a larger file is something else."""
BUNDLE_SIZE_MAX = 4 * 1_048_576
"""A system's whole bundle of authorities has a quarter of a MiB."""

_DER_START = re.compile(rb"\x30[\x81\x82]|\x30.\x02\x01", re.DOTALL)
"""An ASN.1 sequence that is long, or starts with a version number."""
_PASSPHRASE = re.compile(r"-----BEGIN ENCRYPTED |Proc-Type: *4, *ENCRYPTED")


class BadPem(Exception):
    """A file cannot be used; the text is one sentence."""


def read_certificates(path: Path, size_max: int = CHAIN_SIZE_MAX) -> str:
    """Return the text of a file with one certificate or more, in ASCII as the `ssl` module requires.

    Raises:
        BadPem: it cannot be read, is larger than `size_max`, or holds no certificate.
    """
    pem, _ = _read(path, size_max)
    if "-----BEGIN CERTIFICATE-----" not in pem:
        raise BadPem(f"{path} holds no certificate in PEM (-----BEGIN CERTIFICATE-----)")
    return pem.encode("ascii", errors="ignore").decode()  # comments may have any characters


def check_private_key(path: Path) -> None:
    """Check that a file holds a private key without a passphrase, which other users cannot read.

    Raises:
        BadPem: it does not.
    """
    pem, status = _read(path, CHAIN_SIZE_MAX)
    if "PRIVATE KEY-----" not in pem:
        raise BadPem(f"{path} holds no private key in PEM (-----BEGIN PRIVATE KEY-----)")
    if _PASSPHRASE.search(pem):  # OpenSSL would prompt for it at the terminal, and the node would wait
        raise BadPem(f"the key in {path} has a passphrase: give one without")
    if exposure := explain_exposure(path, status):
        raise BadPem(exposure)


def _read(path: Path, size_max: int) -> tuple[str, os.stat_result]:
    try:
        with open_file(path) as file:
            pem, status = file.read(size_max + 1), os.fstat(file.fileno())
    except OSError as error:
        raise BadPem(os_sentence(error, path, "read")) from None
    if len(pem) > size_max:
        raise BadPem(f"{path} is larger than {size_max} bytes: it is another file")
    if _DER_START.match(pem):
        raise BadPem(f"{path} is binary (DER or PKCS #12): convert it to PEM")
    try:
        return decode_text(pem, errors="replace"), status
    except EncodingError as error:
        raise BadPem(f"{path} is {error}") from None
