"""Vivaldi network coordinates, as in Serf. The distance between two coordinates estimates the round-trip time.

Vivaldi (Dabek et al., SIGCOMM 2004) models each round trip as a spring between two points. Each sample moves the local
point along that spring, further if its own error is high and the peer's is low. Like Serf, we add heights for the
access link (Dabek, section 5.4), a median filter per peer and gravity toward the origin (Ledlie et al., NSDI 2007), and
an adjustment term for the mean residual (Lee et al., 2010).

    distance = |x - y| + height x + height y        published: + adjustment x + adjustment y, if that stays above 0
    weight   = error / (error + their error)        surprise = round trip - distance
    error    = CE weight |surprise| / round trip + (1 - CE weight) error
    force    = CC weight surprise

Differences from Serf:

* The surprise is clamped, and the height changes by its share of the whole distance, as in the paper. Serf divides by
  the distance without heights, which makes the force unbounded. Here one sample moves a node by at most
  `CC * RTT_MAX_S` plus gravity, whatever the peer publishes.
* If one of a peer's recent samples is below `NEAR_S`, the filter uses the minimum instead of the median.
* A coordinate that leaves its bounds is reset to the origin. So is the coordinate of a restarted node, whose host may
  have moved.
"""

from collections import deque
from collections.abc import Sequence
from math import hypot, isfinite
from operator import add, sub
from random import Random

import msgspec

from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.members.peer_times import PeerTimes
from shoal.protocol.wire.field import expect_tuple, pack, unpack

DIMENSIONS = 8
"""Serf's value. Ledlie et al. saw no gain beyond seven."""
FIELDS = DIMENSIONS + 3
COORDINATE_SIZE = 1 + 9 * FIELDS
"""The encoded size in bytes: an array header, and nine bytes per double."""
COMPONENT_MAX_S = 60.0
"""The bound on each component, the adjustment and the height. Round trips are at most 10 s."""
ERROR_MAX = 1.5
"""The initial and maximum error, as a fraction of the round-trip time."""
ERROR_WEIGHT = 0.25
"""CE: the largest fraction of the error that one sample replaces."""
FORCE_WEIGHT = 0.25
"""CC: the largest fraction of the surprise that one sample corrects."""
HEIGHT_MIN_S = 10e-6
GRAVITY_RHO_S = 150.0
"""At this distance from the origin the pull would be 1 s per measurement; at 100 ms it is 0.4 us, against drift."""
WINDOW = 20
"""The number of samples averaged for the adjustment."""
MEDIAN_OF = 3
"""Samples kept per peer. It is small because each peer is probed only once per round."""
RTT_MAX_S = 10.0
RTT_MIN_S = 1e-6
"""Shorter samples are rounded up to this, because relative errors divide by them."""
ZERO_S = 1e-6
"""Points closer than this coincide, and are pushed apart in a random direction."""

NEAR_S = 0.005
"""A round trip this short means that both nodes are on one network. Longer ones to the same peer reflect load."""
PUBLISH_MIN_S = 0.01
"""The smallest change worth publishing. It exceeds the jitter of a local network, so a cluster on one network publishes
no coordinates."""
PUBLISH_SHARE = 0.25
"""The same, as a fraction of the mean round-trip time. With 10 % jitter, a coordinate rarely drifts this far."""


class Coordinate(msgspec.Struct, frozen=True):
    """A point with its height and error. Values are in seconds, except `error`, which is relative."""

    vec: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = ERROR_MAX
    adjustment: float = 0.0
    """May be negative."""
    height: float = HEIGHT_MIN_S

    @classmethod
    def decode(cls, raw: bytes) -> Coordinate:
        """Parse the output of `encode`.

        Raises:
            MalformedMessage: any other bytes, or a number that is not finite or beyond its bound.
        """
        if len(raw) != COORDINATE_SIZE:
            raise MalformedMessage(f"coordinate must be {COORDINATE_SIZE} bytes, not {len(raw)}")
        fields = expect_tuple(unpack(raw, FIELDS), "coordinate", FIELDS)
        if any(type(field) is not float for field in fields):
            raise MalformedMessage("coordinate fields must be doubles")
        coordinate = cls(fields[:DIMENSIONS], *fields[DIMENSIONS:])
        if not coordinate.is_sound:
            raise MalformedMessage(f"coordinate exceeds {COMPONENT_MAX_S:g} s, or its error exceeds {ERROR_MAX}")
        if coordinate.encode() != raw:  # the same numbers in narrower floats
            raise MalformedMessage("coordinate fields must be encoded as doubles")
        return coordinate

    def encode(self) -> bytes:
        """Write the eleven numbers: the point, error, adjustment, height."""
        return pack((*self.vec, self.error, self.adjustment, self.height))

    @property
    def is_sound(self) -> bool:
        """Whether all values are finite and within bounds."""
        return (
            all(map(COMPONENT_MAX_S.__ge__, map(abs, self.vec)))  # also false for NaN
            and abs(self.adjustment) <= COMPONENT_MAX_S
            and 0.0 <= self.error <= ERROR_MAX
            and 0.0 <= self.height <= COMPONENT_MAX_S
        )

    def distance_s(self, other: Coordinate) -> float:
        """Estimate the round-trip time to another coordinate. The result is symmetric and never negative."""
        distance = self.spring_s(other)
        adjusted = distance + (self.adjustment + other.adjustment)
        return adjusted if adjusted > 0.0 else distance

    def spring_s(self, other: Coordinate) -> float:
        """Return the distance without adjustments."""
        return hypot(*_difference(self.vec, other.vec)) + (self.height + other.height)

    def shift_s(self, other: Coordinate) -> float:
        """Return an upper bound on how much any distance changes when a node moves between two coordinates."""
        return (
            hypot(*_difference(self.vec, other.vec))
            + abs(self.height - other.height)
            + abs(self.adjustment - other.adjustment)
        )


ORIGIN = Coordinate()


class Vivaldi:
    """Maintains this node's coordinate."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng
        self._own = Coordinate()
        self._published = ORIGIN
        """The coordinate that peers know. It is the origin until the first publication."""
        self._window: deque[tuple[float, float]] = deque(maxlen=WINDOW)
        """The residual and round-trip time of the most recent samples."""

    @property
    def own(self) -> Coordinate:
        """The current coordinate. It is always within bounds."""
        return self._own

    def observe(self, peer: PeerTimes, rtt_s: float, theirs: Coordinate | None) -> bool:
        """Add a sample for a peer at `theirs`. Return whether this node's coordinate changed.

        Invalid samples and coordinates are ignored. If `theirs` is None, the sample only feeds the peer's latency
        filter.
        """
        if not (isfinite(rtt_s) and 0.0 < rtt_s <= RTT_MAX_S) or (theirs is not None and not theirs.is_sound):
            return False
        filtered_s = self._filter(peer, max(rtt_s, RTT_MIN_S))
        if theirs is None:
            return False
        before = self._own
        moved = self._fall(self._adjust(self._spring(before, theirs, filtered_s), theirs, filtered_s))
        if not moved.is_sound:
            self._window.clear()
            moved = Coordinate()
        self._own = moved
        return moved != before

    def is_worth_publishing(self) -> bool:
        """Return whether the coordinate has moved far enough to be published.

        Each publication costs every member a signed fact. The move must exceed both `PUBLISH_MIN_S` and `PUBLISH_SHARE`
        of this node's mean round-trip time.
        """
        usual_s = sum(rtt_s for _, rtt_s in self._window) / max(1, len(self._window))
        return self._own.shift_s(self._published) > max(PUBLISH_MIN_S, PUBLISH_SHARE * usual_s)

    def mark_published(self) -> None:
        """Record that the current coordinate was published."""
        self._published = self._own

    def _filter(self, peer: PeerTimes, rtt_s: float) -> float:
        """Return the median of the peer's recent samples, or their minimum if it is below `NEAR_S`."""
        kept = peer.latest_s = (*peer.latest_s, rtt_s)[-MEDIAN_OF:]
        shortest, *_ = ordered = sorted(kept)
        return shortest if shortest < NEAR_S else ordered[len(kept) // 2]

    def _spring(self, own: Coordinate, theirs: Coordinate, rtt_s: float) -> Coordinate:
        surprise = _bounded(rtt_s - own.distance_s(theirs))
        weight = own.error / max(own.error + theirs.error, ZERO_S)
        share = ERROR_WEIGHT * weight
        error = min(ERROR_MAX, share * abs(surprise) / rtt_s + (1.0 - share) * own.error)
        vec, height = self._push(own, theirs, FORCE_WEIGHT * weight * surprise)
        return Coordinate(vec, error, own.adjustment, height)

    def _adjust(self, own: Coordinate, theirs: Coordinate, rtt_s: float) -> Coordinate:
        """Update the adjustment from the residual. Dividing by the full window damps the first few samples."""
        self._window.append((_bounded(rtt_s - own.spring_s(theirs)), rtt_s))
        adjustment = sum([surprise for surprise, _ in self._window]) / (2.0 * WINDOW)
        return Coordinate(own.vec, own.error, adjustment, own.height)

    def _fall(self, own: Coordinate) -> Coordinate:
        """Apply gravity. Springs only fix relative positions, so the whole cluster would otherwise drift."""
        vec, height = self._push(own, ORIGIN, -((own.distance_s(ORIGIN) / GRAVITY_RHO_S) ** 2))
        return Coordinate(vec, own.error, own.adjustment, height)

    def _push(self, own: Coordinate, theirs: Coordinate, force_s: float) -> tuple[tuple[float, ...], float]:
        """Return the position and height after a force pushes away from another point. A negative force pulls."""
        difference = _difference(own.vec, theirs.vec)
        length = hypot(*difference)
        height = own.height
        if length > ZERO_S:
            heights = own.height + theirs.height
            height = max(HEIGHT_MIN_S, height + force_s * heights / (length + heights))
        else:
            difference = tuple(self._rng.gauss(0.0, 1.0) for _ in own.vec)
            length = hypot(*difference) or 1.0
        step = force_s / length
        return tuple(map(add, own.vec, map(step.__mul__, difference), strict=False)), height


def _difference(from_vec: Sequence[float], to_vec: Sequence[float]) -> tuple[float, ...]:
    return tuple(map(sub, from_vec, to_vec, strict=False))  # map runs in C, which matters with cold caches


def _bounded(surprise_s: float) -> float:
    return min(RTT_MAX_S, max(-RTT_MAX_S, surprise_s))
