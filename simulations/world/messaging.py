"""The programs on top of the engines: they fire events, send messages, and ask and answer queries.

`Messaging` records what they asked for and what they got. The checkers compare the engines' effects with that record.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from hashlib import shake_128
from typing import Protocol

from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.values.delivery import (
    MessageEnded,
    MessageReceived,
    QueryAcked,
    QueryEnded,
    QueryReceived,
    QueryResponded,
)
from shoal.protocol.swim.values.event import CursorDropped, EventsDelivered, EventsLost, UserEvent
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import CAN_EVENTS
from shoal.simulations.world.node import Node

RunKey = tuple[MemberId, int]
"""A sender and one start of its process."""
RequestKey = tuple[MemberId, int, int]
"""A sender, its `Node.life`, and the id that its engine gave to a message or query."""
MessagingEffect = (
    EventsDelivered
    | EventsLost
    | CursorDropped
    | MessageReceived
    | MessageEnded
    | QueryReceived
    | QueryAcked
    | QueryResponded
    | QueryEnded
)

PAYLOAD_SIZE_MIN = 8
"""The size of the serial number that makes each payload unique."""


@dataclass(frozen=True, slots=True)
class FiredEvent:
    """An event and the virtual time at which it was fired."""

    event: UserEvent
    at: float


@dataclass(slots=True)
class Request:
    """A direct message or a query. Times are virtual."""

    sender: Node
    life: int
    targets: tuple[MemberId, ...]
    payload: bytes
    started_at: float
    timeout_s: float
    ended_at: float | None = None

    @property
    def is_pending(self) -> bool:
        """Whether a running process still waits for the outcome."""
        return self.ended_at is None and self.sender.life == self.life


@dataclass(slots=True)
class DirectMessage(Request):
    """A message to one member."""

    has_arrived: bool = False
    is_acknowledged: bool = False


@dataclass(slots=True)
class TrackedQuery(Request):
    """A query, with the behavior of its responders."""

    response_size: int = PAYLOAD_SIZE_MIN
    declining: frozenset[MemberId] = frozenset()
    silent: frozenset[MemberId] = frozenset()
    """The targets whose program neither responds nor declines."""
    answers: dict[MemberId, bytes | None] = field(default_factory=dict)
    """What each target's program answered. None means that it declined."""
    responded: set[MemberId] = field(default_factory=set)
    """The targets whose response reached the asker."""
    unfinished: frozenset[MemberId] = frozenset()
    """The targets that the asker named as unfinished when the query ended."""


class Host(Protocol):
    """The part of `World` that the programs use."""

    by_id: dict[MemberId, Node]

    @property
    def now(self) -> float:
        """The virtual time."""

    def perform(self, node: Node, kind: str, effects: list[Effect]) -> None:
        """Carry out the effects of a step."""

    def deliver(self, node: Node, delay_s: float, handler: Callable[..., None], argument: object = None) -> None:
        """Call a handler once the node's process can run it."""


class Messaging:
    """Drives the messaging inputs of all engines. Every payload is unique, so it identifies its request."""

    def __init__(self, world: Host) -> None:
        self._world = world
        self._serial = 0
        self.fired: dict[RunKey, list[FiredEvent]] = {}
        """The events of each run, in order: event number n is at index n - 1."""
        self.messages: dict[RequestKey, DirectMessage] = {}
        self.queries: dict[RequestKey, TrackedQuery] = {}
        self.by_payload: dict[bytes, Request] = {}
        self.delivered: Counter[tuple[int, MemberId]] = Counter()
        """The number of events that were delivered, by the reader's index and the sender."""
        self.lost: Counter[tuple[int, MemberId]] = Counter()
        """The number of events that were reported as lost, with the same keys."""
        self.slowest_s: dict[tuple[int, MemberId], float] = {}
        """The longest time from firing to delivery, with the same keys."""
        self.counts: Counter[str] = Counter()

    @property
    def is_used(self) -> bool:
        """Whether any program has fired or sent anything."""
        return self._serial > 0

    # --- what programs ask for ------------------------------------------------------------------

    def fire(self, node: Node, size: int) -> None:
        """Fire an event with a payload of `size` bytes.

        Raises:
            Backpressure: the sender has outrun its window, and nothing was fired.
        """
        world = self._world
        event, effects = node.engine.fire_event(node.now(world.now), "deploy", self._payload(size))
        self.fired.setdefault((node.id, event.run), []).append(FiredEvent(event, world.now))
        self.counts["events_fired"] += 1
        world.perform(node, "fire", effects)

    def send(self, node: Node, target: Node, size: int, timeout_s: float) -> DirectMessage:
        """Send a direct message of `size` bytes."""
        world, payload = self._world, self._payload(size)
        id, effects = node.engine.send_message(node.now(world.now), target.id, payload, timeout_s)
        message = DirectMessage(node, node.life, (target.id,), payload, world.now, timeout_s)
        self.by_payload[payload] = self.messages[node.id, node.life, id] = message
        world.perform(node, "message", effects)
        return message

    def ask(
        self,
        node: Node,
        targets: Sequence[MemberId],
        timeout_s: float,
        *,
        response_size: int = PAYLOAD_SIZE_MIN,
        declining: frozenset[MemberId] = frozenset(),
        silent: frozenset[MemberId] = frozenset(),
    ) -> TrackedQuery:
        """Start a query. Each target responds as soon as it receives it, unless it is `declining` or `silent`."""
        world, payload = self._world, self._payload(PAYLOAD_SIZE_MIN)
        id, effects = node.engine.start_query(node.now(world.now), targets, "uptime", payload, timeout_s)
        query = TrackedQuery(node, node.life, tuple(targets), payload, world.now, timeout_s)
        query.response_size, query.declining, query.silent = response_size, declining, silent
        self.by_payload[payload] = self.queries[node.id, node.life, id] = query
        world.perform(node, "query", effects)
        return query

    def _payload(self, size: int) -> bytes:
        """Return a serial number followed by bytes that never repeat, so that misplaced fragments are noticed."""
        self._serial += 1
        serial = self._serial.to_bytes(PAYLOAD_SIZE_MIN, "big")
        return serial + shake_128(serial).digest(max(0, size - PAYLOAD_SIZE_MIN))

    # --- what programs get ----------------------------------------------------------------------

    def handle(self, node: Node, effect: MessagingEffect) -> None:
        """Store the cursor, and pass the effect to the node's program. The checkers report any that has no request."""
        match effect:
            case EventsDelivered(events, cursor):
                node.disk.cursors[cursor.sender, cursor.run] = cursor
                if events:
                    self._read(node, events)
            case EventsLost(sender, run, count, cursor):
                node.disk.cursors[sender, run] = cursor
                self.lost[node.index, sender] += count
                self.counts["events_lost"] += count
            case CursorDropped(sender, run):
                node.disk.cursors.pop((sender, run), None)
            case MessageReceived() if isinstance(sent := self.by_payload.get(effect.payload), DirectMessage):
                sent.has_arrived = True
            case MessageEnded() if message := self.messages.get((node.id, node.life, effect.id)):
                message.ended_at, message.is_acknowledged = self._world.now, effect.error is None
                self.counts["messages_acked" if message.is_acknowledged else "messages_failed"] += 1
            case QueryReceived() if isinstance(asked := self.by_payload.get(effect.payload), TrackedQuery):
                if node.id not in asked.silent:
                    self._world.deliver(node, 0.0, self._answer, (node, effect, asked))
            case QueryResponded() if query := self.queries.get((node.id, node.life, effect.id)):
                query.responded.add(effect.member)
                self.counts["query_responses"] += 1
            case QueryEnded() if query := self.queries.get((node.id, node.life, effect.id)):
                query.ended_at, query.unfinished = self._world.now, frozenset(effect.unfinished)
                self.counts["queries_timed_out" if query.unfinished else "queries_finished"] += 1

    def _read(self, node: Node, events: tuple[UserEvent, ...]) -> None:
        first = events[0]
        key = (node.index, first.sender)
        self.delivered[key] += len(events)
        self.counts["events_delivered"] += len(events)
        fired = self.fired.get((first.sender, first.run), [])
        if 0 < first.number <= len(fired):
            self.slowest_s[key] = max(self.slowest_s.get(key, 0.0), self._world.now - fired[first.number - 1].at)

    def _answer(self, arrival: tuple[Node, QueryReceived, TrackedQuery]) -> None:
        node, received, query = arrival
        answer = query.answers[node.id] = None if node.id in query.declining else self._payload(query.response_size)
        effects = node.engine.respond(node.now(self._world.now), received.asker, received.id, answer)
        self._world.perform(node, "respond", effects)

    # --- final checks ---------------------------------------------------------------------------

    def outstanding(self, members: Sequence[Node]) -> Iterator[str]:
        """Describe each request without an outcome, and each member that has not accounted for every event.

        Of a process that ended, the members must account for as many events as the most advanced of them. Its
        own successor does not count, because it has only a cursor, and no other member may have received the events.
        """
        for request in self.by_payload.values():
            if request.is_pending:
                yield f"{request.sender.name} still waits for a request from {request.started_at:.3f} s"
        readers = [node for node in members if node.profile.capabilities & CAN_EVENTS] if self.fired else []
        for key, fired in self.fired.items():
            positions = [cursor.number if (cursor := node.disk.cursors.get(key)) else 0 for node in readers]
            pairs = zip(readers, positions, strict=True)
            last = max((position for reader, position in pairs if not _is_earlier_run(key, reader)), default=0)
            for reader, position in zip(readers, positions, strict=True):
                if position < last <= len(fired) and reader.disk.is_owed(fired[last - 1].at):
                    sender = self._world.by_id[key[0]].name
                    yield f"{reader.name} has accounted for {position} of the {last} events of {sender}"


def _is_earlier_run(key: RunKey, node: Node) -> bool:
    """Return whether a run is that of an earlier process of this node."""
    sender, run = key
    return sender == node.id and run != node.engine.events.writer.run
