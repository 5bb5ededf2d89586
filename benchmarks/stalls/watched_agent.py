"""`python -P watched_agent.py FILE agent ...` runs an agent that measures its event loop and cannot reach anything.

This file runs as a script, so that `PYTHONPATH` can select any release of Shoal.

A stall is the CPU time of one iteration of Trio's loop, during which the node handles no datagram. Unlike the time
between two responses, it does not include the time that other processes have the core.

Generated requests name hosts and programs. An audit hook therefore fails every attempt to connect, send a datagram,
resolve a name or start a process, as a host without a network would. The agent can only accept connections.
"""

import errno
import mmap
import socket
import sys
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from time import thread_time
from typing import Any, Final

import trio

from shoal.cli import main as run_shoal

LONGEST: Final = 0
BEGUN: Final = 1
"""The indexes of the doubles in FILE: the longest stall, and the thread's CPU time when this iteration began."""
FILE_SIZE: Final = 16

_OUTGOING: Final = frozenset({
    "socket.connect", "socket.sendto", "socket.sendmsg", "socket.gethostbyname", "socket.gethostbyaddr",
    "socket.getnameinfo", "subprocess.Popen", "os.exec", "os.fork", "os.posix_spawn", "os.system",
})  # fmt: skip


class StallMeter(trio.abc.Instrument):
    """Records the longest iteration in memory that is shared with the benchmark, which resets it."""

    def __init__(self, path: Path) -> None:
        with path.open("r+b") as file:
            self._shared = memoryview(mmap.mmap(file.fileno(), FILE_SIZE)).cast("d")

    def before_io_wait(self, timeout: float) -> None:
        now = thread_time()
        self._shared[LONGEST] = max(self._shared[LONGEST], now - self._shared[BEGUN])
        self._shared[BEGUN] = now


def forbid_outgoing(event: str, arguments: tuple[Any, ...]) -> None:
    """Raise OSError for an audit event that would reach outside of this process."""
    if event in _OUTGOING:
        raise OSError(errno.ENETUNREACH, "forbidden by the benchmark")
    if event == "socket.getaddrinfo" and not _is_numeric(arguments[0]):
        raise socket.gaierror(socket.EAI_NONAME, "forbidden by the benchmark")


def _is_numeric(host: str | bytes | None) -> bool:
    with suppress(ValueError):
        ip_address(host.decode() if isinstance(host, bytes) else str(host))
        return True
    return False


def main() -> None:
    """Run the `shoal` command with the meter and the hook."""
    meter = StallMeter(Path(sys.argv.pop(1)))
    run = trio.run
    trio.run = lambda *arguments, **options: run(*arguments, instruments=[meter], **options)
    sys.addaudithook(forbid_outgoing)
    run_shoal()


if __name__ == "__main__":
    main()
