"""Indexes and wakeups for blocking queries.

A topic identifies a set of catalog responses, and its index is that of its last change. Indexes start at the Unix time
of startup in milliseconds. A watcher that outlives a restart therefore gets an immediate response with a higher index.

Some changes affect thousands of topics: a node check is listed with every service of that node. Such a change touches a
single *source* topic instead. The index of a topic is the highest among itself and its sources, computed on demand.

Consul's routes show one datacenter at a time. They use a *part* of the index, which gets only its changes,
with the same numbers. A part is created as a copy when it is first read, so a datacenter without readers costs nothing.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable

import msgspec
import trio

from shoal.protocol.bounded import discard_from, put_bounded

TOPICS_MAX = 16_384
"""Topics whose index is stored, beyond those that the catalog needs. The others report the highest index that was
evicted, so each eviction makes all of them look changed."""
PARTS_MAX = 64
"""Datacenters that get a part, each with the same limit on topics. Any others use the cluster-wide index."""
SOURCES_MIN = 8
"""The index of a topic with at least this many sources is cached until a source changes."""

Topic = tuple[str, str | bytes]
"""A kind (`nodes`, `services`, `service`, `node`, `checks`, `coordinates`) and a lowercase name. With a node's ID in
place of the name, it is a source for all topics of that kind that include the node."""


NODES: Topic = ("nodes", "")
SERVICES: Topic = ("services", "")
ALL_CHECKS: Topic = ("checks", "")
COORDINATES: Topic = ("coordinates", "")
AVAILABILITY: Topic = ("availability", "")
"""Changes when a node fails or recovers, and when maintenance begins or ends."""
CRITICAL: Topic = ("critical", "")
"""Changes when a registered check becomes critical, or stops being so."""
LINKS: Topic = ("links", "")
"""Changes when another datacenter becomes usable or unusable from this node, or its distance changes."""


class _Waiting(msgspec.Struct):
    """The tasks that wait for one topic."""

    sources: Collection[Topic]
    """Other topics whose changes wake them."""
    event: trio.Event = msgspec.field(default_factory=trio.Event)
    count: int = 0


class TopicIndex:
    """The index of each topic's last change.

    A change that adds or removes a source of a topic must also touch the topic itself.
    """

    def __init__(
        self,
        first_index: int,
        sources: Callable[[Topic], Collection[Topic]] = lambda _: (),
        count_needed: Callable[[], int] = lambda: 0,
    ) -> None:
        """`count_needed` returns how many topics the nodes and services that exist now can have."""
        self._sources = sources
        self._count_needed = count_needed
        self._changed: OrderedDict[Topic, int] = OrderedDict()
        self._waiting: dict[Topic, _Waiting] = {}
        self._waiting_on: dict[Topic, dict[Topic, None]] = {}
        """The awaited topics that depend on each source."""
        self._source_changed = first_index
        """The index of the last change of any source."""
        self._computed: OrderedDict[Topic, tuple[int, int, int]] = OrderedDict()
        """For each topic, the two inputs of the last computation (its own index and `_source_changed`) and the
        result."""
        self.floor = first_index
        """The index of topics that never changed or were evicted."""
        self.newest = first_index
        """The index of the latest change."""
        self._parts: dict[str, TopicIndex] = {}

    def part(self, datacenter: str, includes: Callable[[str, Topic], bool]) -> TopicIndex:
        """Return the part for a lowercase datacenter. `includes` tells whether a datacenter has a source."""
        if datacenter not in self._parts and len(self._parts) < PARTS_MAX:

            def sources(topic: Topic) -> list[Topic]:
                return [source for source in self._sources(topic) if includes(datacenter, source)]

            part = self._parts[datacenter] = TopicIndex(self.floor, sources, self._count_needed)
            part._changed = self._changed.copy()
        return self._parts.get(datacenter, self)

    def index(self, topic: Topic) -> int:
        """Return the index of a topic."""
        own = self._changed.get(topic, self.floor)
        computed = self._computed.get(topic)
        if computed is not None and computed[:2] == (own, self._source_changed):
            return computed[2]
        sources = self._sources(topic)
        if not sources:
            return own
        index = max((own, *(self._changed.get(source, self.floor) for source in sources)))
        if len(sources) >= SOURCES_MIN:
            put_bounded(self._computed, topic, (own, self._source_changed, index), TOPICS_MAX)
        return index

    async def wait(self, topic: Topic, index: int) -> None:
        """Wait until the index of a topic exceeds `index`."""
        while self.index(topic) <= index:
            waiting = self._waiting.get(topic) or self._begin_waiting(topic)
            waiting.count += 1
            try:
                await waiting.event.wait()
            finally:
                waiting.count -= 1
                if not waiting.count and self._waiting.get(topic) is waiting:
                    self._end_waiting(topic)

    def _begin_waiting(self, topic: Topic) -> _Waiting:
        waiting = self._waiting[topic] = _Waiting(tuple(self._sources(topic)))
        for source in waiting.sources:
            self._waiting_on.setdefault(source, {})[topic] = None
        return waiting

    def _end_waiting(self, topic: Topic) -> None:
        """Wake the tasks that wait for a topic."""
        waiting = self._waiting.pop(topic, None)
        if waiting is None:
            return
        for source in waiting.sources:
            discard_from(self._waiting_on, source, topic)
        waiting.event.set()

    def touch(self, topics: Collection[Topic], sources: Collection[Topic] = (), datacenter: str = "") -> int:
        """Assign the next index to some topics and sources, wake their waiters, and return it.

        `datacenter` is the lowercase name of the one that shows the change, if any does.
        """
        self._touch(self.newest + 1, topics, sources)
        if (part := self._parts.get(datacenter)) is not None:
            part._touch(self.newest, topics, sources)
        return self.newest

    def _touch(self, newest: int, topics: Iterable[Topic], sources: Iterable[Topic]) -> None:
        self.newest = newest
        for topic in topics:
            self._changed[topic] = self.newest
            self._changed.move_to_end(topic)
            if topic in self._waiting:
                self._end_waiting(topic)
        for source in sources:
            self._changed[source] = self.newest
            self._changed.move_to_end(source)
            self._source_changed = self.newest
            for topic in tuple(self._waiting_on.get(source, ())):
                self._end_waiting(topic)
        if len(self._changed) > TOPICS_MAX:
            self._evict()

    def _evict(self) -> None:
        while len(self._changed) > TOPICS_MAX + self._count_needed():
            _, index = self._changed.popitem(last=False)
            self.floor = max(self.floor, index)

    def touch_all(self, skip: Callable[[str], bool] = lambda _: False) -> None:
        """Assign the next index to every topic and wake all waiters, except in the datacenters to `skip`."""
        self._touch_all(self.newest + 1)
        for datacenter, part in self._parts.items():
            if not skip(datacenter):
                part._touch_all(self.newest)

    def _touch_all(self, newest: int) -> None:
        self.newest = newest
        self.floor = self._source_changed = newest
        self._changed.clear()
        for topic in tuple(self._waiting):
            self._end_waiting(topic)
