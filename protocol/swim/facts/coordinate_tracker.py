"""Updates of this node's network coordinate from probe results. A significant change is published as a fact."""

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.facts.vivaldi import NEAR_S, ORIGIN, Coordinate, Vivaldi
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.fact_digest import COORDINATE_KEY
from shoal.protocol.ulid import MemberId

PUBLISH_FIRST = 30
"""Probe intervals before the first publication. Nodes that start together on one host see inflated round-trip times,
and would flood each other with coordinates until those settled."""
PUBLISH_PAUSE = 10
"""Probe intervals between the first two publications. The pause then doubles each time. Starting at 10 leaves distances
9 % off after two minutes, compared with 45 % when starting at 60."""
PUBLISH_DOUBLINGS_MAX = 6
"""Caps the pause at 640 intervals. If every change were published, a hundred members would gossip constantly."""
BUSY_S = 0.002
"""If timers are this late on average, round-trip times reflect the host's load and are ignored."""
PEERS_MAX = 4_096
"""The size of the cache of decoded coordinates, about 1 MB. It is cleared when full."""
NEAR_ONE_IN = 4
"""Only one in this many samples is applied for nearby peers that have never published a coordinate. An update is a
tenth of an idle node's CPU time, and on such a network the result is never published."""


class CoordinateTracker:
    """Feeds round-trip times to Vivaldi and publishes the result. Inactive unless `Settings.coordinates` is set."""

    def __init__(self, context: Context, gossip: Gossiper, facts: FactPublisher) -> None:
        self._context = context
        self._gossip = gossip
        self._facts = facts
        self._vivaldi = Vivaldi(context.rng)
        self._publish_at: float | None = None
        """The earliest time of the next publication, or None before the first sample."""
        self._settled_at = 0.0
        """Before this time, samples are ignored while gossip is queued. At startup they mostly measure host load, and
        the resulting error would take minutes of publications to correct."""
        self._published_count = 0
        self._near_count = 0
        self._read: dict[MemberId, tuple[bytes, Coordinate | None]] = {}
        """Each peer's last published coordinate, encoded and decoded."""

    @property
    def own(self) -> Coordinate | None:
        """This node's coordinate, or None if coordinates are disabled."""
        return self._vivaldi.own if self._context.settings.coordinates else None

    def measure(self, now: float, peer: MemberId, rtt_s: float) -> None:
        """Add the round-trip time of an answered probe."""
        context = self._context
        if not context.settings.coordinates:
            return
        interval_s = context.settings.probe_interval_s
        if self._publish_at is None:
            self._publish_at = now + PUBLISH_FIRST * interval_s
            self._settled_at = self._publish_at
        if context.late_s > BUSY_S or (now < self._settled_at and len(self._gossip.queue)):
            return
        theirs = self._of(peer)
        times = context.times.of(peer)
        if theirs is ORIGIN and rtt_s < NEAR_S:
            self._near_count += 1
            if self._near_count % NEAR_ONE_IN:
                self._vivaldi.observe(times, rtt_s, None)  # only feeds the latency filter
                return
        self._vivaldi.observe(times, rtt_s, theirs)
        if now < self._publish_at:
            return
        if self._vivaldi.is_worth_publishing():
            self._publish_at = now + PUBLISH_PAUSE * 2 ** min(self._published_count, PUBLISH_DOUBLINGS_MAX) * interval_s
            try:
                self._facts.put(now, 0, COORDINATE_KEY, self._vivaldi.own.encode())
            except InvalidRequest:  # this node's fact quota is used up
                return
            self._published_count += 1
            self._vivaldi.mark_published()

    def _of(self, peer: MemberId) -> Coordinate | None:
        """Return a peer's coordinate: the origin if it has not published one, and None if it is invalid."""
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
