"""A reader of user events. It is only a position in the event bus, so a slow reader costs the node nothing."""

from collections import deque
from collections.abc import Iterable
from typing import Self

import trio

from shoal.node.events.bus import EventBus
from shoal.node.events.event import USER, EventKind, EventsLost, UserEvent

BATCH_MAX = 512
TOO_SLOW = "the reader fell behind the node's history"


class Subscription:
    """An async iterator of user events and loss reports. It is safe to cancel, and needs no closing.

    A loss report counts events of all names, because the names of lost events are unknown.
    """

    def __init__(self, bus: EventBus, index: int, name: str | None, first: Iterable[UserEvent] = ()) -> None:
        """Yield the events in `first`, then those after `index` on the bus."""
        self._bus = bus
        self._index = index
        self._position = bus.position(EventKind.USER, index)
        self._name = name
        self._ready: deque[UserEvent | EventsLost] = deque(event for event in first if name in (None, event.name))

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> UserEvent | EventsLost:
        await self._fill()
        return self._ready.popleft()

    async def next_batch(self) -> list[UserEvent | EventsLost]:
        """Wait for at least one item, and return those that are ready."""
        await self._fill()
        batch = list(self._ready)
        self._ready.clear()
        return batch

    async def _fill(self) -> None:
        await trio.lowlevel.checkpoint()
        while not self._ready:
            await self._bus.wait_above(self._index, USER)
            self._read()

    def _read(self) -> None:
        lost_count = self._bus.position(EventKind.USER, self._index) - self._position
        if lost_count:
            self._ready.append(EventsLost(lost_count, reason=TOO_SLOW))
        entries = self._bus.since(self._index, BATCH_MAX, USER).entries
        self._position += lost_count + len(entries)
        for entry in entries:
            self._index, item = entry.index, entry.change
            if isinstance(item, EventsLost) or (isinstance(item, UserEvent) and self._name in (None, item.name)):
                self._ready.append(item)
