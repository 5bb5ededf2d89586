"""The index of each answer of the catalog, and the tasks that wait for its next change.

Indexes begin at the unix time of the start in milliseconds, so they continue above those of an earlier run: a watcher
that outlives a restart gets an immediate response with a larger index.

Some changes show in thousands of answers at once: a check of a node shows beside each service of that node. Such a
change touches one topic, which stands for all of them. The index of an answer is the largest among its topic and
those that `sources` returns for it, computed on demand. So the cost of a change does not grow with the answers that
show it.
"""

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field

import trio

TOPICS_MAX = 16_384
"""Answers whose last change is remembered; for a forgotten one it is that of the newest forgotten."""
SOURCES_MIN = 8
"""With fewer sources an index is computed each time; with more it is cached until a source changes."""

Topic = tuple[str, str | bytes]
"""What an answer shows: kind (`nodes`, `services`, `service`, `node`, `checks`, `coordinates`); name, in lower case.
With the id of a node instead of a name it is a source: of all answers of that kind that show something of the node."""


NODES: Topic = ("nodes", "")
SERVICES: Topic = ("services", "")
ALL_CHECKS: Topic = ("checks", "")
COORDINATES: Topic = ("coordinates", "")
AVAILABILITY: Topic = ("availability", "")
"""Changes when a node fails or recovers, and when maintenance begins or ends."""


def no_sources(topic: Topic) -> Collection[Topic]:
    """Return nothing: no answer has sources."""
    del topic
    return ()


@dataclass(slots=True)
class _Waiting:
    """The tasks that wait for one answer."""

    sources: Collection[Topic]
    """The topics, besides the answer's own, whose change wakes them."""
    event: trio.Event = field(default_factory=trio.Event)
    count: int = 0


class TopicIndex:
    """The number of the last change by topic; one number is assigned to all topics that a change touches.

    A change that adds or removes a source of an answer touches the answer's own topic, too.
    """

    def __init__(self, first_index: int, sources: Callable[[Topic], Collection[Topic]] = no_sources) -> None:
        self._sources = sources
        self._changed: OrderedDict[Topic, int] = OrderedDict()
        self._waiting: dict[Topic, _Waiting] = {}
        self._waiting_on: dict[Topic, dict[Topic, None]] = {}
        """By source: the answers that tasks wait for."""
        self._source_changed = first_index
        """The number of the last change of any source."""
        self._computed: dict[Topic, tuple[int, int, int]] = {}
        """By topic: its own number and `_source_changed` when its index was computed, and that index."""
        self.floor = first_index
        """The number of all that have not changed, or were forgotten."""
        self.newest = first_index
        """The number of the last change: no answer has had a larger one."""

    @property
    def has_waiters(self) -> bool:
        """Whether any task waits."""
        return bool(self._waiting or self._waiting_on)

    def index(self, topic: Topic) -> int:
        """Return the number of the last change of an answer."""
        own = self._changed.get(topic, self.floor)
        computed = self._computed.get(topic)
        if computed is not None and computed[:2] == (own, self._source_changed):
            return computed[2]
        sources = self._sources(topic)
        index = max((own, *(self._changed.get(source, self.floor) for source in sources)))
        if len(sources) >= SOURCES_MIN:
            self._keep(topic, (own, self._source_changed, index))
        return index

    def _keep(self, topic: Topic, computed: tuple[int, int, int]) -> None:
        if len(self._computed) >= TOPICS_MAX:
            self._computed.clear()
        self._computed[topic] = computed

    async def wait(self, topic: Topic, index: int) -> None:
        """Return once an answer's number is above `index`; costs an event while waiting."""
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
        """Wake the tasks that wait for an answer, if there are any."""
        waiting = self._waiting.pop(topic, None)
        if waiting is None:
            return
        for source in waiting.sources:
            answers = self._waiting_on[source]
            del answers[topic]
            if not answers:
                del self._waiting_on[source]
        waiting.event.set()

    def touch(self, topics: Iterable[Topic], sources: Iterable[Topic] = ()) -> int:
        """Assign the next number to some answers, and to all that have one of `sources`; wake their waiting tasks."""
        self.newest += 1
        for topic in dict.fromkeys(topics):
            self._assign(topic)
            self._end_waiting(topic)
        for source in sources:
            self._assign(source)
            self._source_changed = self.newest
            for topic in tuple(self._waiting_on.get(source, ())):
                self._end_waiting(topic)
        while len(self._changed) > TOPICS_MAX:
            _, index = self._changed.popitem(last=False)
            self.floor = max(self.floor, index)
        return self.newest

    def _assign(self, topic: Topic) -> None:
        self._changed[topic] = self.newest
        self._changed.move_to_end(topic)

    def touch_all(self) -> None:
        """Assign the next number to every answer, and wake all tasks."""
        self.newest += 1
        self.floor = self._source_changed = self.newest
        self._changed.clear()
        for topic in tuple(self._waiting):
            self._end_waiting(topic)
