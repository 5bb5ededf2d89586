"""Finds the datacenters for which a node can trust its view, although the view as a whole is partial.

Suppose that A and B are a small site, and its uplink fails. Most of the cluster goes silent, so A doubts those
failures, and returns errors in place of empty results. But A still knows everything about its own site, and lookups
that are limited to that site should keep working.

A datacenter is therefore *trusted* if it has a live member, and no member whose facts are awaited or whose failure is
in doubt. A node that has not found its cluster trusts none, because it does not know who their members are.
"""

from shoal.protocol.swim.members.datacenters import datacenter_in
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import GONE, PRESENT, PeerTable, View
from shoal.protocol.ulid import MemberId


def datacenter_of(member: Member) -> str:
    """Return the datacenter in a member's tags, or the default."""
    return datacenter_in(member.record)


class PeerDatacenters:
    """The last entry and the lowercase datacenter of each peer. A lost peer keeps both after it is reaped."""

    def __init__(self, peers: PeerTable) -> None:
        self._peers = peers
        self.last_known: dict[MemberId, Member] = {}
        self._names: dict[MemberId, str] = {}

    def update(self, id: MemberId, member: Member | None) -> None:
        """Record a change to a peer. `member` is None if it is no longer listed."""
        if member is not None:
            self.last_known[id] = member
            self._names[id] = datacenter_of(member).lower()
        elif self._peers.state(id) is GONE:
            self.last_known.pop(id, None)
            self._names.pop(id, None)

    def may_lack(self, datacenter: str, absent: list[MemberId]) -> bool:
        """Return whether a datacenter may have any of these peers, or members that this node has yet to find."""
        names = set(map(self._names.get, absent))
        return not self._peers.knows_cluster or None in names or datacenter.lower() in names

    def trusted(self, now: float, view: View, local: Member | None) -> frozenset[str]:
        """Return the datacenters of a partial view that have a live member, and none in doubt."""
        peers = self._peers
        if view not in (View.PARTIAL, View.ISOLATED) or not peers.knows_cluster or local is None:
            return frozenset()
        # A restarted node serves reads early if it awaits only silent members of other datacenters. Those members may
        # have newer external nodes of this datacenter, so no empty result is trusted until the usual wait is over.
        if peers.is_released_early(now):
            return frozenset()
        doubted = set(map(self._names.get, peers.missed_in(view)))
        # A doubted peer whose datacenter is unknown could be in any of them.
        if None in doubted:
            return frozenset()
        live = filter(None, map(self._names.get, peers.ids(*PRESENT)))
        return frozenset({datacenter_of(local).lower(), *live} - doubted)
