"""Finds the datacenters for which a node can trust its view, although the view as a whole is partial.

Suppose that A and B are a small site, and its uplink fails. Most of the cluster goes silent, so A doubts those
failures, and returns errors in place of empty results. But A still knows everything about its own site, and lookups
that are limited to that site should keep working.

A datacenter is therefore *trusted* if it has a live member, and no member whose facts are awaited or whose failure is
in doubt. A node that has not found its cluster trusts none, because it does not know who their members are.
"""

from collections.abc import Iterable

from shoal.node.view.peer_traits import PeerTraits, Traits
from shoal.protocol.swim.members.datacenters import datacenter_in
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.peer_table import PRESENT, PeerTable, View


def datacenter_of(member: Member) -> str:
    """Return the datacenter in a member's tags, or the default."""
    return datacenter_in(member.record)


class PeerDatacenters:
    """Relates the peers in doubt to their datacenters."""

    def __init__(self, peers: PeerTable, traits: PeerTraits) -> None:
        self._peers = peers
        self._traits = traits

    def may_lack(self, datacenter: str, absent: Iterable[Traits]) -> bool:
        """Return whether a datacenter may have any of these peers, or members that this node has yet to find."""
        names = {peer.datacenter for peer in absent}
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
        doubted = {peer.datacenter for peer in self._traits.in_states(*peers.missed_states(view))}
        # A doubted peer whose datacenter is unknown could be in any of them.
        if None in doubted:
            return frozenset()
        live = {peer.datacenter for peer in self._traits.in_states(*PRESENT) if peer.datacenter}
        return frozenset({datacenter_of(local).lower(), *live} - doubted)
