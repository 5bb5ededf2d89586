"""Decides when the disk has stalled.

A write to a frozen or failing disk can block for hours, and nothing can interrupt its thread. If its callers waited as
long, they would hold their locks and request slots, and the node would look healthy while it stopped responding. So a
write runs in a task of its own, which fails the callers after `STALL_S`. The write may still succeed after that.
"""

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

import trio

from shoal.node.runtime.host import current_host
from shoal.node.storage.error import StoreError

STALL_S: Final = 10.0
"""A write that takes longer counts as failing until it ends. A disk with 2 s per sync stays below this."""
POLL_S: Final = 0.5
"""The steps in which that time is counted."""


class DiskStalled(StoreError):
    """A write has not ended in time. It may yet succeed."""


def describe_stall(path: Path) -> str:
    """Return the message for a write to a file that has stalled."""
    return f"{path} cannot be written: the disk has not responded for {STALL_S:g} s"


async def run_watched[T](work: Callable[[], Awaitable[T]], on_stall: Callable[[], None]) -> T:
    """Return the result of `work`, however long it takes. Call `on_stall` if it is still running after `STALL_S`."""
    ended = trio.Event()  # canceling the watcher would cost an exception for every write
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_watch, ended, on_stall)
        try:
            return await work()
        except BaseException as error:  # raised below, or the nursery would wrap it in a group
            failure = error
        finally:
            ended.set()
    raise failure


async def _watch(ended: trio.Event, on_stall: Callable[[], None]) -> None:
    uptime_s = current_host().uptime_s
    busy_s = 0.0
    while busy_s < STALL_S:
        before = uptime_s()
        with trio.move_on_after(POLL_S):
            await ended.wait()
        if ended.is_set():
            return
        # If the whole process was suspended, the write had no chance to finish, and the disk is not to blame.
        busy_s += min(uptime_s() - before, 2 * POLL_S)
    on_stall()
