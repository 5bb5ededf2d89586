"""The event bus and its history.

There are two ways to read events. The node's own components `subscribe` a callback, which runs synchronously and must
be quick. The supervisor contains its errors. Everything else (HTTP streams, the dashboard, embedding programs) keeps an
index and reads the history at its own speed, so a slow reader delays nobody and is told when it has fallen too far
behind.

All kinds share one index, but each has its own ring buffer and its own waiters. A burst of service events therefore
neither evicts member events nor wakes a reader that only follows members.
"""

import heapq
from bisect import bisect
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Callable, Iterator
from itertools import islice
from operator import attrgetter

import msgspec
import trio

from shoal.node.events.event import KIND_OF, MEMBERS, USER, AnyChange, ChangeBatch, Event, EventKind, Kinds, UserEvent
from shoal.node.events.member_times import MemberTimes
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.supervisor import Supervisor
from shoal.protocol.swim.effects import Change, Changed, ChangeKind

RING_MAX = 4_096
"""Events retained of each kind, except user events."""
USER_RING_MAX = 16_384
USER_RING_SIZE_MAX = 64 << 20
"""Bytes of user events retained: about 8,000 with the largest payload."""
STATUS_CHANGES = tuple(kind for kind in ChangeKind if kind not in (ChangeKind.UPDATE, ChangeKind.CONFLICT))
"""The member events that can affect whether a member is listed and live."""

_by_index = attrgetter("index")


class _Ring(msgspec.Struct):
    """The retained events of one kind: all that are above `floor`."""

    floor: int
    whole_since: float
    events: deque[Event] = msgspec.field(default_factory=deque)
    size: int = 0
    """The bytes that its user events carry."""
    evicted_count: int = 0


def _size(change: AnyChange) -> int:
    if not isinstance(change, UserEvent):
        return 0
    filter = change.filter
    texts = (change.name, filter.node, filter.service, filter.service_tag, *filter.nodes, *map("".join, filter.tags))
    return len(change.payload) + sum(map(len, texts))


class EventBus:
    """Numbers events, retains the latest, and notifies subscribers. `kinds` defaults to member events everywhere."""

    def __init__(
        self, first_index: int, clock: Callable[[], float] = trio.current_time, supervisor: Supervisor | None = None
    ) -> None:
        """`first_index` is the start time in Unix milliseconds, so indexes keep growing across restarts.

        `clock` is the engine's clock, which dates member changes.
        """
        self._clock = clock
        self._supervisor = supervisor or Supervisor()
        self._newest = first_index
        self._rings = {kind: _Ring(first_index, first_index / 1000) for kind in EventKind}
        self._subscribers: defaultdict[ChangeKind, list[Callable[[Change], None]]] = defaultdict(list)
        self._waiters: dict[Kinds, trio.Event] = {}
        self._members_changed = trio.Event()
        self.taps: list[Callable[[Event], None]] = []
        """Callbacks that get every event of every kind as it is published."""
        self.member_count = 0
        """How many member events have been published."""
        self.times = MemberTimes()
        self.subscribe(self.times.record, *STATUS_CHANGES)

    # --- publishing -----------------------------------------------------------------------------

    def publish(self, change: AnyChange) -> None:
        """Publish a change that has just happened."""
        self.add(wall_time(), change)

    def handle_changed(self, effect: Changed) -> None:
        """Publish a member change reported by the engine."""
        self.add(wall_time() - (self._clock() - effect.change.at), effect.change)

    def add(self, at: float, change: AnyChange) -> Event:
        """Publish a change that happened at the given Unix time."""
        kind = KIND_OF[type(change)]
        ring = self._rings[kind]
        count_max = USER_RING_MAX if kind in USER else RING_MAX
        ring.size += _size(change)
        while len(ring.events) >= count_max or ring.size > USER_RING_SIZE_MAX:
            evicted = ring.events.popleft()
            if ring.size:
                ring.size -= _size(evicted.change)
            ring.evicted_count += 1
            ring.floor = evicted.index
            ring.whole_since = evicted.at
        self._newest += 1
        ring.events.append(event := Event(self._newest, at, change))
        self.wake(kind)
        if isinstance(change, Change):
            self.member_count += 1
            self.notify_members_changed()
            for handler in self._subscribers[change.kind]:
                self._supervisor.call(handler, change)
        for tap in self.taps:
            self._supervisor.call(tap, event)
        return event

    def cut(self, at: float) -> None:
        """Discard the history, so that readers get a gap. Called when the whole member list is replaced.

        User events are kept, because they do not describe the list.
        """
        self._newest += 1
        for kind in set(EventKind) - {EventKind.USER}:
            self._rings[kind] = _Ring(self._newest, at)
            self.wake(kind)

    def notify_members_changed(self, _cause: object = None) -> None:
        """Wake `wait_members_changed`. Some changes to the member list, such as our own leave, are not events."""
        self._members_changed.set()
        self._members_changed = trio.Event()

    def wake(self, kind: EventKind) -> None:
        """Wake the readers of a kind."""
        for kinds in tuple(self._waiters):
            if kind in kinds:
                self._waiters.pop(kinds).set()

    # --- reading --------------------------------------------------------------------------------

    def subscribe(self, handler: Callable[[Change], None], *changes: ChangeKind) -> None:
        """Call `handler` for the given member changes, or for all of them, in order of subscription."""
        for kind in changes or ChangeKind:
            self._subscribers[kind].append(handler)

    def last_index(self, kinds: Kinds = MEMBERS) -> int:
        """Return the index from which a new reader gets only future events."""
        rings = [self._rings[kind] for kind in kinds]
        return max(ring.events[-1].index if ring.events else ring.floor for ring in rings)

    @property
    def index(self) -> int:
        """The last index for member events."""
        return self.last_index()

    def floor(self, kind: EventKind) -> int:
        """Return the index from which a new reader gets all retained events of a kind, and no gap."""
        return self._rings[kind].floor

    def position(self, kind: EventKind, index: int) -> int:
        """Count the events of a kind that a reader at `index` will not get: those up to it, and all evicted ones."""
        ring = self._rings[kind]
        return ring.evicted_count + bisect(ring.events, index, key=_by_index)

    def newest_first(self, kind: EventKind) -> Iterator[Event]:
        """Iterate over the retained events of a kind. The iterator is invalid after the next checkpoint."""
        return reversed(self._rings[kind].events)

    def whole_since(self, kinds: Kinds = MEMBERS) -> float:
        """Return the Unix time from which the history is complete."""
        return max(self._rings[kind].whole_since for kind in kinds)

    def since(self, index: int, limit: int | None = None, kinds: Kinds = MEMBERS) -> ChangeBatch:
        """Return the oldest `limit` events after `index`. An index from another run of the process is a gap.

        A batch with a gap may exceed `limit`: it extends past the last lost event, so one loss is reported once.
        """
        rings = [self._rings[kind] for kind in kinds]
        floor = max(ring.floor for ring in rings)
        after = index if index <= self._newest else 0
        starts = [bisect(ring.events, after, key=_by_index) for ring in rings]
        if limit is not None:
            limit += max(0, sum(bisect(ring.events, floor, key=_by_index) for ring in rings) - sum(starts))
        newer = [islice(ring.events, start, None) for ring, start in zip(rings, starts, strict=True)]
        events = tuple(islice(heapq.merge(*newer, key=_by_index), limit))
        return ChangeBatch(events, gap=after < floor or after != index)

    def after(self, at: float, kinds: Kinds = MEMBERS) -> tuple[Event, ...]:
        """Return the retained events from a Unix time on."""
        return tuple(event for event in self.since(0, kinds=kinds).entries if event.at >= at)

    async def wait_above(self, index: int, kinds: Kinds = MEMBERS) -> None:
        """Wait until there is an event or a gap after `index`."""
        while self.last_index(kinds) <= index:
            await self.wait_woken(kinds)

    async def wait_woken(self, kinds: Kinds) -> None:
        """Wait for the next event of these kinds, or for a call to `wake`."""
        await self._waiters.setdefault(kinds, trio.Event()).wait()

    async def wait_members_changed(self) -> None:
        """Wait for the next change to the member list, whether or not it is an event."""
        await self._members_changed.wait()

    async def follow(self, index: int, kinds: Kinds = MEMBERS) -> AsyncIterator[ChangeBatch]:
        """Yield the events after `index` in batches, forever."""
        while True:
            await self.wait_above(index, kinds)
            batch = self.since(index, kinds=kinds)
            index = self.last_index(kinds)
            yield batch
