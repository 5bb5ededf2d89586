"""A queue from the engine's synchronous effects to async readers."""

from collections import deque
from collections.abc import AsyncIterator
from copy import copy
from typing import Self

import trio


class Mailbox[T](AsyncIterator[T]):
    """An async iterator that is safe to cancel. Each item goes to one reader, and the owner enforces the limit.

    Unlike a memory channel, it lets its owner inspect and remove the items that are waiting.
    """

    def __init__(self) -> None:
        self._items: deque[T] = deque()
        self._readers = trio.lowlevel.ParkingLot()
        self._end: Exception | None = None
        """What a reader gets after the last item."""

    def _put(self, item: T) -> None:
        self._items.append(item)
        self._readers.unpark_all()

    def close(self) -> None:
        """End the iteration after the items that are waiting."""
        self.fail(StopAsyncIteration())

    def fail(self, error: Exception) -> None:
        """Raise an error after the items that are waiting, unless the iteration has already ended."""
        self._end = self._end or error
        self._readers.unpark_all()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    async def __anext__(self) -> T:
        await trio.lowlevel.checkpoint()
        while not self._items:
            if self._end is not None:
                raise copy(self._end)  # each reader gets its own traceback
            await self._readers.park()
        return self._items.popleft()
