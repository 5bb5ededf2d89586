"""The order in which members volunteer to carry a record. Every node derives the same one from its member list.

If all members volunteered at once, each would publish a copy. If the order were the same for all records, the first
members would carry everything. So the order comes from consistent hashing.

The members form a ring by the hashed part of their IDs, and each record has a position on it. The members of the
record's datacenter come first, beginning at that position, and then all others.
"""

from bisect import bisect_left
from collections.abc import Iterable
from hashlib import blake2b
from typing import Final, NamedTuple

from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.swim.members.membership import Membership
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
    """This node's rank among some other members."""

    def __init__(self, membership: Membership, ids: Iterable[MemberId]) -> None:
        self._own_id = membership.own_id
        members = list(filter(None, map(membership.get, sorted({*ids, self._own_id}))))
        self._ids = [member.id for member in members]
        self._rings: dict[str, list[bytes]] = {"": []}
        """The sorted positions of each datacenter's members, and under the empty name those of all."""
        self._own_datacenter = ""
        for member in sorted(members, key=lambda member: member.id[-POSITION_SIZE:]):
            datacenter = datacenter_of(member).lower()
            for name in {"", datacenter}:
                self._rings.setdefault(name, []).append(member.id[-POSITION_SIZE:])
            if member.id == self._own_id:
                self._own_datacenter = datacenter

    def rank(self, placement: Placement) -> int:
        """Return about how many members come before this node."""
        if placement.position is None:
            return bisect_left(self._ids, self._own_id)
        local = self._rings.get(placement.datacenter, [])
        if placement.datacenter in ("", self._own_datacenter):
            return self._distance(local, placement.position)
        return len(local) + self._distance(self._rings[""], placement.position)

    def _distance(self, ring: list[bytes], position: bytes) -> int:
        return (bisect_left(ring, self._own_id[-POSITION_SIZE:]) - bisect_left(ring, position)) % len(ring)
