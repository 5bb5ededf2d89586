"""What a node takes from its machine: sockets, the wall clock, worker threads and randomness.

A node uses the host that is current when it starts, because its tasks inherit the context:

    with running_on(host):
        async with open_node(config) as node:
            ...

The default is the real machine. The whole-node simulation gives each node a virtual one, so use this module instead of
`time.time`, `os.urandom`, `trio.to_thread` and `socket.socket` in code that it runs. Listeners for clients, name
resolution and mDNS always use the real machine. Monotonic time is Trio's clock.

A process at its limit of tasks cannot start a thread. Work that is normally brief, such as a write to the data
directory, then runs on the event loop (`run_in_thread`). Work that waits for another machine fails (`require_thread`).
"""

import logging
import os
import socket
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager, nullcontext
from contextvars import ContextVar
from functools import cached_property
from pathlib import Path
from random import Random, SystemRandom

lazy import trio  # commands read the clock too, and start faster without Trio

from shoal.node.runtime.shortage import NO_THREADS, NoThread

_UPTIME_CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""Both include the time that the machine was suspended, the first on Linux and the second on macOS."""

_log = logging.getLogger("shoal.node")


class Host:
    """The real machine."""

    is_simulated = False
    """If true, blocking takes no time, and health checks neither dial nor start programs."""
    broken_services: Collection[str] = ()
    """The IDs of the instances whose checks fail on a simulated host. All other checks pass there."""

    def wall_time(self) -> float:
        """Return the Unix time in seconds."""
        return time.time()

    def uptime_s(self) -> float:
        """Return the time since the machine booted."""
        return time.clock_gettime(_UPTIME_CLOCK)

    @cached_property
    def boot_id(self) -> str:
        """A string that changes when the machine reboots. Without /proc/sys, so does setting the clock."""
        try:
            return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        except OSError:
            # The time of the boot. On macOS, `time.monotonic` would not do, because it stops during sleep.
            return str(round(self.wall_time() - self.uptime_s(), -1))

    def random_bytes(self, size: int) -> bytes:
        """Return bytes that are fit for keys."""
        return os.urandom(size)

    def nonce_rng(self, seeded: Random) -> Random:
        """Return a generator whose output a peer cannot predict. A simulation returns `seeded`."""
        del seeded
        return SystemRandom()

    async def run_in_thread[T](self, work: Callable[[], T], limiter: trio.CapacityLimiter | None) -> T:
        """Run blocking work in a worker thread. Once it has begun, it cannot be canceled."""
        return await prefer_thread(work, limiter)

    async def run_abandonable[T](self, work: Callable[[], T], limiter: trio.CapacityLimiter | None) -> T:
        """Like `run_in_thread`, but a cancellation leaves the thread behind, so that it cannot delay an exit."""
        return await prefer_thread(work, limiter, abandon_on_cancel=True)

    def open_socket(self, family: socket.AddressFamily, kind: socket.SocketKind) -> socket.socket:
        """Create a socket."""
        return socket.socket(family, kind)

    def to_trio_socket(self, opened: socket.socket) -> trio.socket.SocketType:
        """Return the async form of a TCP socket from `open_socket`."""
        return trio.socket.from_stdlib_socket(opened)

    async def wait_readable(self, opened: socket.socket) -> None:
        """Wait for a datagram on a UDP socket from `open_socket`."""
        await trio.lowlevel.wait_readable(opened)


_REAL = Host()
HOST: ContextVar[Host] = ContextVar("shoal-host", default=_REAL)
current_host = HOST.get


@contextmanager
def running_on(host: Host) -> Iterator[None]:
    """Make a host current in the block, and in the tasks that the block starts."""
    token = HOST.set(host)
    try:
        yield
    finally:
        HOST.reset(token)


def wall_time() -> float:
    """Return the current host's Unix time in seconds."""
    return current_host().wall_time()


def random_bytes(size: int) -> bytes:
    """Return random bytes from the current host."""
    return current_host().random_bytes(size)


def new_rng() -> Random:
    """Return a generator for jitter and sampling, seeded by the current host."""
    return Random(int.from_bytes(random_bytes(16), "big"))


async def run_in_thread[T, *Ts](
    work: Callable[[*Ts], T], *arguments: *Ts, limiter: trio.CapacityLimiter | None = None
) -> T:
    """Like `trio.to_thread.run_sync`, on the current host. Without a thread, the event loop does the work."""
    return await current_host().run_in_thread(lambda: work(*arguments), limiter)


async def prefer_thread[T](
    work: Callable[[], T], limiter: trio.CapacityLimiter | None = None, *, abandon_on_cancel: bool = False
) -> T:
    """Run work in a thread of the real machine, or on the event loop if none can be started."""
    try:
        return await require_thread(work, limiter, abandon_on_cancel=abandon_on_cancel)
    except NoThread:
        _log.warning("%s: until it can, a slow disk delays everything else", NO_THREADS)
    async with limiter or nullcontext():  # other work with this limiter may have obtained a thread by now
        await trio.lowlevel.checkpoint()
        return work()


async def require_thread[T](
    work: Callable[[], T], limiter: trio.CapacityLimiter | None = None, *, abandon_on_cancel: bool = False
) -> T:
    """Run work in a thread of the real machine.

    Raises:
        NoThread: no thread can be started, and the work has not begun.
    """
    has_begun = False

    def begin() -> T:
        nonlocal has_begun
        has_begun = True
        return work()

    try:
        return await trio.to_thread.run_sync(begin, limiter=limiter, abandon_on_cancel=abandon_on_cancel)
    except RuntimeError:
        if has_begun:
            raise
        raise NoThread from None
