"""The live members in the order of their positions, and arcs of that ring.

Every node must derive the same relay tree without coordination, so each sorts the members by a *position*, which keeps
those of one datacenter together:

    position = 16 bits of the datacenter's hash || the last 48 bits of the member ID

An *arc* is a range of positions. The tree is built by cutting an arc into smaller ones, until each has one member.

Member lists can differ, so an arc travels as two positions, not as a list of members. Suppose that C has just joined,
and B knows that but A does not. The arcs that A cuts leave no position out, so one of them contains C's. If A hands
that arc to B, B looks up its members in its own list, and C gets the facts.
"""

from collections.abc import Iterator, MutableMapping
from functools import lru_cache
from hashlib import blake2b
from itertools import chain, pairwise
from math import ceil
from typing import NamedTuple

from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.relay.sorted_overlay import SortedOverlay
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import U64_MAX
from shoal.protocol.wire.statement import Record

FANOUT = 8
"""An arc is cut into at most this many. Three levels reach 512 members, and five reach any cluster."""
DATACENTERS_CACHED = 256
_ID_BYTES = 6
_DATACENTER_SPAN = 1 << 8 * _ID_BYTES


class Arc(NamedTuple):
    """A range of positions, including both ends."""

    first: int
    last: int

    @property
    def is_whole(self) -> bool:
        """Whether it consists of whole datacenters, which only the top of the tree handles."""
        return self.first % _DATACENTER_SPAN == 0 and (self.last + 1) % _DATACENTER_SPAN == 0


EVERYONE = Arc(0, U64_MAX)


def position_of(record: Record) -> int:
    """Return a member's position."""
    datacenter = dict(record.tags).get("dc", "")
    return _first_position(datacenter) + int.from_bytes(record.id[-_ID_BYTES:])


def datacenter_at(position: int) -> Arc:
    """Return the whole datacenter that a position is in."""
    first = position - position % _DATACENTER_SPAN
    return Arc(first, first + _DATACENTER_SPAN - 1)


@lru_cache(DATACENTERS_CACHED)
def _first_position(datacenter: str) -> int:
    return int.from_bytes(blake2b(datacenter.encode(), digest_size=2).digest()) * _DATACENTER_SPAN


class Ring:
    """The members that are expected to respond, including this node. It follows the member list on demand."""

    def __init__(self, membership: Membership, shared_view: SharedView = EMPTY_VIEW) -> None:
        """Start from the shared view that `membership` started from, which is its generation 0."""
        self._membership = membership
        self._generation = 0 if shared_view.ids else None
        self._sorted = SortedOverlay(shared_view.relay_ring)
        self._positions: MutableMapping[MemberId, int] = shared_view.overlay(shared_view.relay_positions)

    def __getitem__(self, index: int) -> MemberId:
        return self._sorted[index][1]

    def indexes(self, arc: Arc) -> range:
        """Return the indexes of an arc's members. They are valid until the member list changes."""
        self._refresh()
        return range(self._sorted.count_before(arc.first), self._sorted.count_before(arc.last + 1))

    def includes(self, arc: Arc, id: MemberId) -> bool:
        """Return whether a member is in an arc."""
        self._refresh()
        return arc.first <= self._positions.get(id, -1) <= arc.last

    def includes_self(self, arc: Arc) -> bool:
        """Return whether this node is in an arc."""
        return self.includes(arc, self._membership.own_id)

    def cut(self, arc: Arc) -> list[Arc]:
        """Cut an arc of two or more members into smaller ones. Nodes with the same view make the same cuts."""
        indexes = self.indexes(arc)
        size = len(indexes)
        # A small arc is cut into single members. A larger one gets only as many parts as it needs to have `FANOUT`
        # members in each, up to `FANOUT` parts.
        count = size if size <= FANOUT else min(FANOUT, ceil(size / FANOUT))
        starts = [self._sorted[indexes[size * part // count]][0] for part in range(1, count)]
        return _cut_at(arc, starts)

    def by_datacenter(self, arc: Arc) -> list[Arc]:
        """Cut an arc into one for each datacenter in it."""
        starts = []
        rest = arc
        while self.indexes(rest):
            datacenter = self.datacenter_of(rest)
            starts.append(datacenter.first)
            rest = Arc(datacenter.last + 1, arc.last)
        return _cut_at(arc, starts[1:])

    def datacenter_of(self, arc: Arc) -> Arc:
        """Return the whole datacenter of an arc's first member."""
        indexes = self.indexes(arc)
        return datacenter_at(self._sorted[indexes[0]][0] if indexes else arc.first)

    def datacenters_between(self, start: Arc, end: Arc) -> Iterator[Arc]:
        """Yield the datacenters between two, going around the ring. If the two are the same, yield all others."""

        def distance(datacenter: Arc) -> int:
            return (datacenter.first - start.first - 1) % (U64_MAX + 1)

        datacenters = map(self.datacenter_of, self.by_datacenter(EVERYONE))
        return (one for one in sorted(datacenters, key=distance) if distance(one) < distance(end))

    def neighbors(self, arc: Arc) -> Iterator[MemberId]:
        """Yield the members outside an arc, starting with those that follow it in its datacenter."""
        inside = self.indexes(arc)
        home = self.indexes(self.datacenter_of(arc))
        near = chain(range(inside.stop, home.stop), range(home.start, inside.start))
        far = chain(range(max(inside.stop, home.stop), len(self._sorted)), range(home.start))
        return map(self.__getitem__, chain(near, far))

    def _refresh(self) -> None:
        membership = self._membership
        if self._generation == membership.generation:
            return
        changed = None if self._generation is None else membership.changed_since(self._generation)
        self._generation = membership.generation
        for id in (*self._positions, *membership.live_ids()) if changed is None else changed:
            member = membership.get(id) if membership.is_available(id) else None
            self._move(id, None if member is None else position_of(member.record))

    def _move(self, id: MemberId, position: int | None) -> None:
        """Put a member at a position, or with None, take it off the ring."""
        if position == self._positions.get(id):
            return
        if id in self._positions:
            self._sorted.remove((self._positions.pop(id), id))
        # No cut could separate two members with one position. The second is left to syncs.
        if position is not None and not self._is_taken(position):
            self._positions[id] = position
            self._sorted.add((position, id))

    def _is_taken(self, position: int) -> bool:
        return self._sorted.count_before(position) < self._sorted.count_before(position + 1)


def _cut_at(arc: Arc, starts: list[int]) -> list[Arc]:
    return [Arc(start, following - 1) for start, following in pairwise((arc.first, *starts, arc.last + 1))]
