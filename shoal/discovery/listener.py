"""Finds the sockets on which this process listens, and notices when the server closes them.

No server interface reports that. Connecting to the port would not tell either, because a supervisor or another worker
may hold the same socket.
"""

import os
import socket
from contextlib import suppress
from dataclasses import dataclass

import psutil


@dataclass(frozen=True, slots=True)
class Listener:
    """A listening socket of this process."""

    host: str
    descriptor: int
    inode: int
    versions: frozenset[int]
    """The IP versions that it accepts."""

    @property
    def is_open(self) -> bool:
        """Whether its descriptor is neither closed nor reused."""
        return _inode_of(self.descriptor) == self.inode


def find_listeners(port: int) -> list[Listener]:
    """Return this process's listeners on a TCP port."""
    listeners = []
    for one in psutil.Process().net_connections("tcp"):
        is_listener = one.status == psutil.CONN_LISTEN and one.laddr.port == port
        if is_listener and (inode := _inode_of(one.fd)) is not None:
            listeners.append(Listener(one.laddr.ip, one.fd, inode, _read_versions(one.fd, one.family)))
    return listeners


def _read_versions(descriptor: int, family: int) -> frozenset[int]:
    if family == socket.AF_INET:
        return frozenset({4})
    with suppress(OSError), socket.fromfd(descriptor, family, socket.SOCK_STREAM) as copy:
        if not copy.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
            return frozenset({4, 6})
    return frozenset({6})


def _inode_of(descriptor: int) -> int | None:
    try:
        return os.fstat(descriptor).st_ino
    except OSError:
        return None
