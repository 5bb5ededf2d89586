"""A reader of user events. It is only a position in the event bus, so a slow reader costs the node nothing."""

from collections import deque
from collections.abc import AsyncIterator

import trio

from shoal.node.events.bus import EventBus
from shoal.node.events.event import USER, EventKind, EventsLost, UserEvent
from shoal.node.messaging.user_events import UserEvents
from shoal.node.process.lifetime import Lifetime
from shoal.node.storage.store import RunKey

BATCH_MAX = 512
TOO_SLOW = "the reader fell behind the node's history"


class Subscription(AsyncIterator[UserEvent | EventsLost]):
    """An async iterator of user events and loss reports. It is safe to cancel, and ends when the node stops.

    A loss report counts events of all names, because the names of lost events are unknown.
    """

    def __init__(
        self, bus: EventBus, lifetime: Lifetime, index: int, name: str | None, replay: UserEvents | None = None
    ) -> None:
        """Yield the events after `index` on the bus, and the earlier ones from `replay` as the node fetches them."""
        self._bus = bus
        self._lifetime = lifetime
        self._index = index
        self._position = bus.position(EventKind.USER, index)
        self._name = name
        self._ready: deque[UserEvent | EventsLost] = deque()
        self._replay = replay
        self._replayed: dict[RunKey, int] = {}
        self._skipped_count = -1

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
            if self._replay is not None and self._skipped_count != self._replay.skipped_count:
                self._skipped_count = self._replay.skipped_count
                earlier = self._replay.earlier(self._replayed)
                self._ready.extend(event for event in earlier if self._name in (None, event.name))
            elif self._bus.last_index(USER) > self._index:
                self._read()
            else:
                with self._lifetime.read():
                    await self._bus.wait_woken(USER)

    def _read(self) -> None:
        lost_count = self._bus.position(EventKind.USER, self._index) - self._position
        if lost_count:
            self._ready.append(EventsLost(lost_count, reason=TOO_SLOW))
        entries = self._bus.since(self._index, BATCH_MAX, USER).entries
        self._position += lost_count + len(entries)
        for entry in entries:
            self._index = entry.index
            item = entry.change
            if isinstance(item, EventsLost) or (isinstance(item, UserEvent) and self._name in (None, item.name)):
                self._ready.append(item)
