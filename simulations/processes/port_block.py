"""Reserve ports that agents can keep across restarts, even while other runs share the machine.

An ephemeral port (port 0) is released when its agent stops, so another agent or an outgoing connection may take it
before the restart. Each process that starts agents therefore reserves a block of ports below the ephemeral range for
its lifetime, one block per network namespace.
"""

import socket
import sys
from collections.abc import Iterator
from contextlib import suppress
from itertools import cycle
from pathlib import Path

FIRST_PORT = 20_000
BLOCK_PORTS = 400
"""A run of 50 agents needs 100 ports. Ports are reused round-robin, by which time their agents have exited."""
BLOCKS_MAX = 30
"""The limit on concurrent runs. The last block ends at 31,999, and Linux's ephemeral ports start at 32,768."""

_held: dict[int, tuple[socket.socket | None, Iterator[int]]] = {}
"""This process's block in each network namespace: a lock held until exit, and an iterator over the ports."""


def free_port() -> int:
    """Return a port from this process's block that is free on 127.0.0.1 for both UDP and TCP.

    Raises:
        OSError: all blocks are reserved, or all ports in this block are in use.
    """
    namespace = Path("/proc/thread-self/ns/net").stat().st_ino if sys.platform == "linux" else 0
    if namespace not in _held:
        _held[namespace] = _take_block()
    for _, port in zip(range(BLOCK_PORTS), _held[namespace][1], strict=False):
        if _is_free(port):
            return port
    raise OSError(f"none of this run's {BLOCK_PORTS} ports is free")


def free_address() -> str:
    """Return an address on 127.0.0.1 with a port from `free_port`."""
    return f"127.0.0.1:{free_port()}"


def _take_block() -> tuple[socket.socket | None, Iterator[int]]:
    for number in range(BLOCKS_MAX):
        first = FIRST_PORT + number * BLOCK_PORTS
        ports = cycle(range(first, first + BLOCK_PORTS))
        if sys.platform != "linux":
            return None, ports  # no self-cleaning lock is available, so rely on skipping bound ports
        lock = socket.socket(socket.AF_UNIX)
        with suppress(OSError):
            lock.bind(f"\0shoal-ports-{first}")
            return lock, ports
        lock.close()
    raise OSError(f"all {BLOCKS_MAX} blocks of ports are taken by other runs")


def _is_free(port: int) -> bool:
    for kind in (socket.SOCK_DGRAM, socket.SOCK_STREAM):
        with socket.socket(socket.AF_INET, kind) as probe:
            if kind is socket.SOCK_STREAM:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # as agents do; listeners still collide
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
    return True
