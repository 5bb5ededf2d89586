"""Tasks that serve a block, and therefore have to outlive it.

In an ordinary nursery, a cancellation reaches the tasks and the block at the same time. Cleanup in the block that needs
those tasks, such as a shielded `leave()`, would then wait forever.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

import trio


@asynccontextmanager
async def open_service_nursery(on_crash: Callable[[BaseException], None]) -> AsyncIterator[trio.Nursery]:
    """Open a nursery whose tasks are canceled once the block has exited, and not by the scopes around it.

    An exception in a task cancels the other tasks, is passed to `on_crash`, and then cancels the block as usual.
    """
    sender, receiver = trio.open_memory_channel[trio.Nursery](1)
    shield = trio.CancelScope(shield=True)

    async def host() -> None:
        try:
            with shield:
                async with trio.open_nursery() as services:
                    sender.send_nowait(services)
                    await trio.sleep_forever()
        except BaseException as error:
            on_crash(error)
            raise

    async with trio.open_nursery() as nursery:
        nursery.start_soon(host)  # `Nursery.start` would deadlock if it were canceled: the task is shielded
        try:
            yield await receiver.receive()
        finally:
            shield.cancel()
