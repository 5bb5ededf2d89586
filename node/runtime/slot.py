"""Lets a request give up its concurrency slot when all that remains is to wait.

A deploy may send hundreds of registrations while the disk is slow. Each takes effect at once, and then waits for the
write. If they kept their slots, a heartbeat or a drain would queue behind them.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from contextvars import ContextVar

import trio

_release: ContextVar[Callable[[], None] | None] = ContextVar("release_slot", default=None)


@asynccontextmanager
async def holding_slot(slots: trio.Semaphore) -> AsyncIterator[None]:
    """Hold a slot until the block ends, or until it calls `release_slot`."""
    await slots.acquire()
    with ExitStack() as held:
        held.callback(slots.release)
        token = _release.set(held.close)
        try:
            yield
        finally:
            _release.reset(token)


def release_slot() -> None:
    """Release the slot of the current request, if it has one."""
    if (release := _release.get()) is not None:
        release()
