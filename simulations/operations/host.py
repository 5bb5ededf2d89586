"""The `Host` of one simulated process."""

import errno
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any, cast

import trio

from shoal.node.runtime.host import Host
from shoal.node.storage.new_files import JOURNAL_NAME
from shoal.simulations.operations.disk import Disk
from shoal.simulations.operations.network import Interface, Network
from shoal.simulations.operations.sockets import TcpSocket, UdpSocket, VirtualSocket

EPOCH = 1_780_000_000.0
"""The Unix time at which every simulation starts."""


class VirtualHost(Host):
    """Virtual sockets and clocks, seeded randomness, and worker threads that run inline."""

    is_simulated = True

    def __init__(self, network: Network, interface: Interface, rng: Random, booted_at: float, data_dir: Path) -> None:
        self.name = interface.name
        self.boot_id = f"{interface.name}@{booted_at}"
        self.clock_offset_s = 0.0
        """How far the wall clock is ahead."""
        self.skipped_s = 0.0
        """How much longer the machine has been up than the virtual clock says."""
        self.disk = Disk()
        self._network = network
        self._interface = interface
        self._rng = rng
        self._booted_at = booted_at
        self._now = trio.lowlevel.current_clock().current_time
        self._sockets: dict[VirtualSocket, None] = {}
        self._journal = data_dir / JOURNAL_NAME
        self._journal_stamp = self._journal.stat().st_mtime_ns if self._journal.exists() else 0

    def wall_time(self) -> float:
        return EPOCH + self._now() + self.clock_offset_s

    def uptime_s(self) -> float:
        return self._now() - self._booted_at + self.skipped_s

    def random_bytes(self, size: int) -> bytes:
        return self._rng.randbytes(size)

    def nonce_rng(self, seeded: Random) -> Random:
        return seeded

    async def run_in_thread[T](self, work: Callable[[], T], limiter: trio.CapacityLimiter | None) -> T:
        await trio.lowlevel.checkpoint()
        await self._wait_for_disk(limiter)
        try:
            with self.disk.in_use():
                return work()
        finally:
            self._stamp_journal()

    async def run_abandonable[T](self, work: Callable[[], T], limiter: trio.CapacityLimiter | None) -> T:
        return await self.run_in_thread(work, limiter)

    async def _wait_for_disk(self, limiter: trio.CapacityLimiter | None) -> None:
        """Work takes no time, so a limiter matters only during a hang, and until the work behind it has run."""
        if limiter is None:
            await self.disk.wait_until_responsive()
        elif self.disk.is_hung or limiter.borrowed_tokens:
            async with limiter:
                await self.disk.wait_until_responsive()

    def _stamp_journal(self) -> None:
        """Replace a modification time that the real kernel has set. The next run reads it as the time of a crash."""
        with suppress(FileNotFoundError):
            if self._journal.stat().st_mtime_ns != self._journal_stamp:
                os.utime(self._journal, (self.wall_time(), self.wall_time()))
                self._journal_stamp = self._journal.stat().st_mtime_ns

    def open_socket(self, family: socket.AddressFamily, kind: socket.SocketKind) -> Any:
        if family != socket.AF_INET:
            raise OSError(errno.EAFNOSUPPORT, "the simulated network has only IPv4")
        return (UdpSocket if kind == socket.SOCK_DGRAM else TcpSocket)(self._network, self._interface, self._sockets)

    def to_trio_socket(self, opened: socket.socket) -> trio.socket.SocketType:
        return cast(TcpSocket, opened)

    async def wait_readable(self, opened: socket.socket) -> None:
        await cast(UdpSocket, opened).wait_readable()

    def disconnect(self) -> None:
        """Close the sockets as the kernel does at an exit. Tasks that are still unwinding can send nothing more."""
        for opened in list(self._sockets):
            if isinstance(opened, TcpSocket) and self._interface.is_up:
                opened.close()
            else:
                opened.release()
        self._interface = Interface(self._interface.name, self._interface.addresses)
