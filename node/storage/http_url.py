"""The file in which a running agent records its HTTP address, so that commands on the same machine can find it.

It has two lines: the URL and the agent's process ID. The ID exposes a file that a killed agent left behind.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address
from pathlib import Path

from shoal.node.process.regular_file import open_file
from shoal.node.storage.file_access import can_others_write
from shoal.protocol.address import Address

HTTP_URL_FILE_NAME = "http.url"
SIZE_MAX = 256


def local_url(address: Address | None, *, is_tls: bool) -> str | None:
    """Return the URL at which this machine reaches a listener, or None if it is not bound."""
    if address is None or not address.port:
        return None
    if ip_address(address.host).is_unspecified:
        address = Address("::1" if ":" in address.host else "127.0.0.1", address.port)
    return f"{'https' if is_tls else 'http'}://{address}"


@contextmanager
def publish_url(data_dir: Path, url: str | None) -> Iterator[None]:
    """Record the URL, if there is one, until the block ends. Errors are ignored, since --http works without it."""
    path = data_dir / HTTP_URL_FILE_NAME
    with suppress(OSError):
        path.unlink(missing_ok=True)
        if url is not None:
            path.touch(0o600)
            path.write_text(f"{url}\n{os.getpid()}\n")
    try:
        yield
    finally:
        with suppress(OSError):
            path.unlink()


def read_url(data_dir: Path) -> str | None:
    """Return the URL of the agent that is running in a directory, or None.

    A directory that other users can write to is ignored, because the admin token will be sent to this URL.
    """
    try:
        if can_others_write(data_dir.stat()):
            return None
        with open_file(data_dir / HTTP_URL_FILE_NAME) as file:
            url, pid = file.read(SIZE_MAX).decode().split()
        with suppress(PermissionError):  # it is running as another user
            os.kill(int(pid), 0)
    except (OSError, ValueError, OverflowError):
        return None
    return url
