"""Enter Linux network namespaces, and create an anonymous one for a cluster.

An anonymous namespace needs no cleanup: the kernel removes it once its last process has exited and its descriptor is
closed. Creating one needs root, but no external tools.
"""

import fcntl
import os
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

SIOCSIFFLAGS = 0x8914
"""From <linux/sockios.h>."""
IFF_UP, IFF_RUNNING = 0x1, 0x40
CURRENT = Path("/proc/thread-self/ns/net")


class PrivateNetwork:
    """A namespace with only a loopback interface, open until `close`."""

    def __init__(self) -> None:
        """Create the namespace.

        Raises:
            OSError: the kernel rejected the request, or this is not Linux.
        """
        if sys.platform != "linux":
            raise OSError("network namespaces require Linux")
        with _returning():
            os.unshare(os.CLONE_NEWNET)
            self._descriptor = _open_current()
            _raise_loopback()

    def close(self) -> None:
        """Close the descriptor. The namespace persists while it contains processes."""
        os.close(self._descriptor)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def inside(self) -> Iterator[None]:
        """Enter the namespace for the duration of the block. New sockets and child processes inherit it."""
        with inside_namespace(self._descriptor):
            yield

    def reset_connections(self, ports: Iterable[int]) -> int:
        """Abort the established TCP connections to these ports with `ss`, and return how many there were.

        Raises:
            OSError: `ss` is not installed.
        """
        matching = " or ".join(f"dport = :{port}" for port in ports)
        command = ["ss", "--kill", "--tcp", "--numeric", "--no-header", "state", "established", f"( {matching} )"]
        with self.inside():
            return len(subprocess.run(command, check=False, capture_output=True).stdout.splitlines())


def why_no_resets() -> str:
    """Return why connections cannot be reset here, or an empty string if they can."""
    if reason := why_no_network():
        return reason
    if shutil.which("ss") is None:
        return "ss is not installed"
    with PrivateNetwork() as network, network.inside(), socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()
        with socket.create_connection(address):
            return "" if network.reset_connections([address[1]]) else "this kernel lacks CONFIG_INET_DIAG_DESTROY"


def why_no_network() -> str:
    """Return why a private network cannot be created, or an empty string if it can."""
    if not hasattr(os, "geteuid") or os.geteuid() != 0:
        return "only root can give a cluster a separate network"
    with suppress(OSError), PrivateNetwork():
        return ""
    return "this kernel cannot create network namespaces"


@contextmanager
def inside_namespace(descriptor: int) -> Iterator[None]:
    """Move this thread into an open namespace for the duration of the block.

    Raises:
        OSError: the kernel rejected the request.
    """
    with _returning():
        os.setns(descriptor, os.CLONE_NEWNET)
        yield


@contextmanager
def _returning() -> Iterator[None]:
    """Restore this thread's current namespace when the block ends."""
    home = _open_current()
    try:
        yield
    finally:
        try:
            os.setns(home, os.CLONE_NEWNET)
        finally:
            os.close(home)


def _open_current() -> int:
    return os.open(CURRENT, os.O_RDONLY | os.O_CLOEXEC)


def _raise_loopback() -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        request = struct.pack("16sh22x", b"lo", IFF_UP | IFF_RUNNING)
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, request)
