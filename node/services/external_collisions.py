"""Separates the external nodes of two datacenters that were registered under the same keys.

This happens when clusters join, because each used the plain keys. The datacenter with the newest entry for the node
itself keeps the keys, and the holders in the other one move their entries to scoped keys.

Only a node's own entry names a datacenter. A member that holds just services or checks is assumed to have registered
them for its own datacenter. It moves them first, because the collision is visible only until the node's entry moves.
"""

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace

from shoal.node.services.external_entries import ExternalEntries
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part
from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId


@dataclass(frozen=True, slots=True)
class Collision:
    """One node's keys, in use by several datacenters. Datacenter names are lowercase."""

    node: ExternalKey
    claims: Mapping[MemberId, str]
    """The datacenter in each holder's entry for the node."""
    winner: str
    members: Mapping[MemberId, str]
    """The datacenter of each listed member."""

    def move(
        self,
        entries: ExternalEntries,
        own: Mapping[ExternalKey, ExternalEntry],
        own_id: MemberId,
        live: Collection[MemberId],
    ) -> dict[ExternalKey, ExternalEntry | None]:
        """Return the edit that moves a member's entries; empty if they stay, or if other members must move first."""
        datacenter = self.claims.get(own_id) or self.members.get(own_id, "")
        losers = {claim for holder, claim in self.claims.items() if holder in live} - {self.winner}
        if datacenter not in losers:
            return {}
        helpers = {holder for holder in entries.owners_of(self.node) if holder in live and holder not in self.claims}
        if own_id in self.claims and datacenter in map(self.members.get, helpers):
            return {}
        copies = entries.find(self.node.node, datacenter)
        target = copies[0] if copies else entries.unused_key(self.node.node, datacenter)
        keys = [key for key in own if (key.node, key.scope) == (self.node.node, self.node.scope)]
        keys.sort(key=publication_order)
        edit: dict[ExternalKey, ExternalEntry | None] = {}
        for key in keys:
            moved = replace(key, scope=target.scope)
            newest = entries.newest(moved)
            if newest is None or newest.written_at < own[key].written_at:
                edit[moved] = own[key]
        return edit | dict.fromkeys(keys)  # no tombstones, which would delete the other datacenter's entries


def publication_order(key: ExternalKey) -> tuple[bool, bool]:
    """Sort checks before their services and the node last, so that no instance appears without its checks."""
    return key.part is Part.NODE, key.part is Part.SERVICE


def find_collision(
    entries: ExternalEntries,
    node: ExternalKey,
    datacenters: Callable[[], Mapping[MemberId, str]],
    reads_scopes: Callable[[MemberId], bool],
) -> Collision | None:
    """Return the collision on a node's keys, if there is one."""
    held = entries.held(node)
    if len({entry.body for entry in held.values()}) < 2:
        return None
    claims = {}
    for holder, entry in held.items():
        with suppress(MalformedMessage):  # a tombstone names no datacenter
            claims[holder] = ExternalNode.decode(entry.body).datacenter.lower()
    # An older release replaces a node on purpose, and relies on the services that it already has.
    winner = next(filter(reads_scopes, entries.holders(node)), None)
    if winner is None or winner not in claims:
        return None
    others = set(claims.values()) - {claims[winner]}
    if not others:
        return None
    members = datacenters()
    if others.isdisjoint(members.values()):  # the datacenter was renamed
        return None
    return Collision(node, claims, claims[winner], members)
