"""The format of the file with this host's certificate: the served one and its key, followed by spare certificates.

Each spare is a certificate with its key, wrapped in a PEM block with a private label. OpenSSL skips such blocks, so
the listeners load the file directly, and one atomic write switches between certificates.
"""

import re
from base64 import b64decode, encodebytes
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from shoal.node.tls.x509 import HostCertificate

_BEGIN: Final = "-----BEGIN SHOAL SPARE-----\n"
_END: Final = "-----END SHOAL SPARE-----\n"
_SPARE: Final = re.compile(f"{_BEGIN}([^-]*){_END}")


def encode_host_file(current: HostCertificate, spares: Iterable[HostCertificate]) -> bytes:
    """Return the file's content."""
    blocks = [_BEGIN + encodebytes(one.with_key.encode()).decode() + _END for one in spares]
    return "".join([current.with_key, *blocks]).encode()


def decode_host_file(content: bytes) -> tuple[HostCertificate, list[HostCertificate]]:
    """Return the served certificate and the intact spares. Raises `ValueError` if the served one is damaged."""
    text = content.decode()
    spares = []
    for block in _SPARE.findall(text):
        with suppress(ValueError):
            spares.append(HostCertificate(b64decode(block).decode()))
    return HostCertificate(text.partition(_BEGIN)[0]), spares
