"""Coordinates of this node: answered probes move them, and a large move is published as a fact."""

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.facts.vivaldi import NEAR_S, ORIGIN, Coordinate, Vivaldi
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.ulid import MemberId

COORDINATE_KEY = b"v"
PUBLISH_FIRST = 30
"""Probe intervals before this node publishes its coordinates, and in which it measures only while nothing is broadcast.
(Twenty that started at once on two cores, and published at once, cost each other 2 kB a second until they had
settled.)"""
PUBLISH_PAUSE = 10
"""Probe intervals between the first two tellings; each pause is twice the one before. (With 60 from the beginning
distances were 45 % wrong after two minutes, with 10 they are 9 %.)"""
PUBLISH_DOUBLINGS_MAX = 6
"""Up to 640 intervals: a hundred members that published each move would gossip without end."""
BUSY_S = 0.002
"""Timers that are so late, on average, show that this host is busy: round trips then measure that, and do not count."""
QUEUED_MAX = 2
"""Facts that may wait for gossip when coordinates are published. (Two hundred that started at once on two cores sent 17
kB a second each for minutes, as each published what its busy host had measured.)"""
PEERS_MAX = 4_096
"""Members whose coordinates are kept as read, some 1 MB; when there are more, all are read again."""
NEAR_ONE_IN = 4
"""Of near round trips to members that never published coordinates, one in so many moves this node: a move is a tenth of
what an idle node computes, and none is ever published."""


class CoordinateTracker:
    """Owned by one Engine; does nothing where `Settings.coordinates` is off."""

    def __init__(self, context: Context, gossip: Gossiper, facts: FactPublisher) -> None:
        self._context = context
        self._gossip = gossip
        self._facts = facts
        self._vivaldi = Vivaldi(context.rng)
        self._publish_at: float | None = None
        """Before then nothing is published; None before the first round trip."""
        self._settled_at = 0.0
        """Before then round trips do not count while anything is broadcast: those of a start measure how busy its host
        is, and what they moved would be published for minutes. (Fifty that started on 0.8 of a core sent 942 bytes a
        second each a minute later, and send 179 since.)"""
        self._published_count = 0
        self._near_count = 0
        self._read: dict[MemberId, tuple[bytes, Coordinate | None]] = {}
        """What members last published as coordinates, as bytes and as read, so that it is read once."""

    @property
    def own(self) -> Coordinate | None:
        """Where this node stands; None: nobody measures."""
        return self._vivaldi.own if self._context.settings.coordinates else None

    def measure(self, now: float, peer: MemberId, rtt_s: float) -> None:
        """Add the round trip of one answered probe."""
        context = self._context
        if not context.settings.coordinates:
            return
        interval_s = context.settings.probe_interval_s
        if self._publish_at is None:
            self._publish_at = now + PUBLISH_FIRST * interval_s
            self._settled_at = self._publish_at
        if context.late_s > BUSY_S or (now < self._settled_at and len(self._gossip.queue)):
            return
        theirs, times = self._of(peer), context.times.of(peer)
        if theirs is ORIGIN and rtt_s < NEAR_S:
            self._near_count += 1
            if self._near_count % NEAR_ONE_IN:
                self._vivaldi.observe(times, rtt_s, None)  # it moves nobody, but shows that the peer is near
                return
        self._vivaldi.observe(times, rtt_s, theirs)
        if now < self._publish_at or len(self._gossip.fact_queue) > QUEUED_MAX:
            return
        if self._vivaldi.is_worth_publishing():
            self._publish_at = now + PUBLISH_PAUSE * 2 ** min(self._published_count, PUBLISH_DOUBLINGS_MAX) * interval_s
            try:
                self._facts.put(now, 0, COORDINATE_KEY, self._vivaldi.own.encode())
            except InvalidRequest:  # the program that embeds this node publishes as much as it may
                return
            self._published_count += 1
            self._vivaldi.mark_published()

    def _of(self, peer: MemberId) -> Coordinate | None:
        """Return a peer's coordinates: the origin, if it never published any; None if they make no sense."""
        fact = self._context.membership.facts.get(peer, COORDINATE_KEY)
        if fact is None or not fact.value:
            return ORIGIN
        held = self._read.get(peer)
        if held is not None and held[0] is fact.value:
            return held[1]
        try:
            coordinate = Coordinate.decode(fact.value)
        except MalformedMessage:
            coordinate = None
        if len(self._read) >= PEERS_MAX:
            self._read.clear()
        self._read[peer] = (fact.value, coordinate)
        return coordinate
