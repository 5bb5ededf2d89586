"""Finds the datacenters for which a node can trust its view, although the view as a whole is partial.

Suppose that A and B are a small site, and its uplink fails. Most of the cluster goes silent, so A doubts those
failures, and returns errors in place of empty results. But A still knows everything about its own site, and lookups
that are limited to that site should keep working.

A datacenter is therefore *trusted* if it has a live member, and no member whose facts are awaited or whose failure is
in doubt. A node that has not found its cluster trusts none, because it does not know who their members are.
"""

from dataclasses import dataclass

from shoal.protocol.swim.members.datacenters import datacenter_in
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import AWAITED, GONE, PRESENT, SILENT, PeerTable, View
from shoal.protocol.ulid import MemberId


def datacenter_of(member: Member) -> str:
    """Return the datacenter in a member's tags, or the default."""
    return datacenter_in(member.record)


@dataclass(frozen=True, slots=True)
class Trust:
    """The datacenters for which an empty result is true: all of them in a complete view, or else the named ones."""

    is_complete: bool = False
    datacenters: frozenset[str] = frozenset()

    def covers(self, datacenter: str) -> bool:
        """Return whether a datacenter is trusted, given its lowercase name."""
        return self.is_complete or datacenter in self.datacenters


class PeerDatacenters:
    """The lowercase datacenter of each peer in the `PeerTable`. A lost peer stays there after it is reaped."""

    def __init__(self, peers: PeerTable) -> None:
        self._peers = peers
        self._names: dict[MemberId, str] = {}

    def update(self, id: MemberId, member: Member | None) -> None:
        """Record a change to a peer. `member` is None if it is no longer listed."""
        if member is not None:
            self._names[id] = datacenter_of(member).lower()
        elif self._peers.state(id) is GONE:
            self._names.pop(id, None)

    def awaits_only_others(self, local: Member | None) -> bool:
        """Return whether some peers are awaited, and all of them are known to be in other datacenters."""
        if local is None or not self._peers.knows_cluster:
            return False
        awaited = set(map(self._names.get, self._peers.ids(AWAITED)))
        return bool(awaited) and awaited.isdisjoint((None, datacenter_of(local).lower()))

    def trusted(self, now: float, view: View, local: Member | None) -> frozenset[str]:
        """Return the datacenters of a partial view that have a live member, and none in doubt."""
        peers = self._peers
        if view not in (View.PARTIAL, View.ISOLATED) or not peers.knows_cluster or local is None:
            return frozenset()
        # A restarted node serves reads early if it awaits only silent members of other datacenters. Those members may
        # have newer external nodes of this datacenter, so no empty result is trusted until the usual wait is over.
        if peers.is_released_early(now):
            return frozenset()
        # An isolated node hears nothing from the peers that still await their verdict, either.
        doubted_states = (*PRESENT, SILENT) if view is View.ISOLATED else peers.doubted_states
        doubted = set(map(self._names.get, peers.ids(*doubted_states)))
        # A doubted peer whose datacenter is unknown could be in any of them.
        if None in doubted:
            return frozenset()
        live = filter(None, map(self._names.get, peers.ids(*PRESENT)))
        return frozenset({datacenter_of(local).lower(), *live} - doubted)
