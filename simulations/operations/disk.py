"""A machine's disk, which can fill up or hang. The node uses real files, and has no hook for either fault.

While a node whose disk is full does file work, the process has a file size limit of zero. The kernel then fails every
write, also those inside SQLite, and still allows reads. Python ignores the signal that comes with the error.

On a hung disk, the work of worker threads waits before it begins. The event loop's own file access never waits.
"""

import resource
import types
from collections.abc import Coroutine, Generator, Iterator
from contextlib import contextmanager
from typing import Any

import trio


class Disk:
    """It works until `fill` or `hang`, and again after `repair`."""

    def __init__(self) -> None:
        self.is_full = False
        self._hang_ended: trio.Event | None = None

    @property
    def is_hung(self) -> bool:
        return self._hang_ended is not None

    def fill(self) -> None:
        """Make every write fail, even one that needs no new block, as on a full btrfs."""
        self.is_full = True

    def hang(self) -> None:
        """Make worker threads wait until `repair`."""
        if self._hang_ended is None:
            self._hang_ended = trio.Event()

    def repair(self) -> None:
        """End both faults."""
        self.is_full = False
        if self._hang_ended is not None:
            self._hang_ended.set()
            self._hang_ended = None

    async def wait_until_responsive(self) -> None:
        """Wait for the end of a hang. Like a blocked thread, this cannot be canceled."""
        if self._hang_ended is not None:
            with trio.CancelScope(shield=True):
                await self._hang_ended.wait()

    @contextmanager
    def in_use(self) -> Iterator[None]:
        """Fail the writes in a block if the disk is full. The limit is process-wide, so the block must not await."""
        if not self.is_full:
            yield
            return
        soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, hard))
        try:
            yield
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))

    @types.coroutine
    def use_in(self, coroutine: Coroutine[Any, Any, None]) -> Generator[Any, Any]:
        """Await a coroutine, with each stretch between its awaits under `in_use`."""
        from_trio = None
        while True:
            with self.in_use():
                try:
                    to_trio = coroutine.send(from_trio)
                except StopIteration:
                    return
            from_trio = yield to_trio
