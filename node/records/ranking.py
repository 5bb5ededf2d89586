"""The order in which members volunteer to carry a record. Every node derives the same one from its member list.

If all members volunteered at once, each would publish a copy. If the order were the same for all records, the first
members would carry everything. So the order comes from consistent hashing.

The members form a ring by the hashed part of their IDs, and each record has a position on it. The members of the
record's datacenter come first, beginning at that position, and then all others.
"""

from bisect import bisect_left, insort
from hashlib import blake2b
from typing import Final, NamedTuple

from shoal.node.view.datacenters import datacenter_of
from shoal.node.view.peer_changes import PeerChanges
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.peer_table import LIVE
from shoal.protocol.ulid import MemberId

POSITION_SIZE: Final = 10
"""The bytes of an ID that follow its timestamp."""

Precedence = tuple[bool, bool, bytes]


class Placement(NamedTuple):
    """Where a record belongs."""

    position: bytes | None
    """None orders the members by their whole IDs instead, oldest first."""
    datacenter: str = ""
    """In lowercase; empty if the record belongs to the whole cluster."""


def ring_position(name: bytes) -> bytes:
    """Return the position for a name. Records that share one have the same carriers."""
    return blake2b(name, digest_size=POSITION_SIZE).digest()


def precedence(membership: Membership, id: MemberId, placement: Placement) -> Precedence:
    """Return a member's sort key for a record. The lowest comes first."""
    if placement.position is None:
        return False, False, id
    member = membership.get(id) if placement.datacenter else None
    is_remote = member is not None and datacenter_of(member).lower() != placement.datacenter
    position = id[-POSITION_SIZE:]
    # Members before the record's position sort after the others, which wraps the order around the ring.
    return is_remote, position < placement.position, position


class Ranking:
    """This node's rank among the peers whose facts it has. It follows the member list on demand."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._own_id = context.own_id
        self._changes = PeerChanges(context)
        self._datacenters: dict[MemberId, str] = {}
        """The datacenter of each ranked member, including this node."""
        self._ids: list[MemberId] = []
        """Those members, sorted."""
        self._rings: dict[str, list[bytes]] = {}
        """The sorted positions of each datacenter's members, and under the empty name those of all."""

    def rank(self, placement: Placement) -> int:
        """Return about how many members come before this node."""
        for id in self._changes.pop(self._datacenters):
            self._update(id)
        if placement.position is None:
            return bisect_left(self._ids, self._own_id)
        local = self._rings.get(placement.datacenter, [])
        if placement.datacenter in ("", self._datacenters.get(self._own_id)):
            return self._distance(local, placement.position)
        return len(local) + self._distance(self._rings[""], placement.position)

    def _update(self, id: MemberId) -> None:
        position = id[-POSITION_SIZE:]
        if (former := self._datacenters.pop(id, None)) is not None:
            del self._ids[bisect_left(self._ids, id)]
            for name in {"", former}:
                ring = self._rings[name]
                del ring[bisect_left(ring, position)]
                if not ring:
                    del self._rings[name]
        member = self._context.membership.get(id)
        is_ranked = id == self._own_id or self._context.peers.state(id) is LIVE
        if member is not None and is_ranked:
            datacenter = self._datacenters[id] = datacenter_of(member).lower()
            insort(self._ids, id)
            for name in {"", datacenter}:
                insort(self._rings.setdefault(name, []), position)

    def _distance(self, ring: list[bytes], position: bytes) -> int:
        return (bisect_left(ring, self._own_id[-POSITION_SIZE:]) - bisect_left(ring, position)) % len(ring)
