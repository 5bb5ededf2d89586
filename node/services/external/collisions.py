"""Separates the external nodes of two datacenters that were registered under the same keys.

A cluster with one datacenter stores external nodes under *plain* keys, which do not identify the datacenter. Suppose
that A in `east` and B in `west` are separate clusters, and each has an external node `db`. When they join, both nodes
have the same keys. The newest entry under a key wins, so one `db` would overwrite the other.

*Scoped* keys avoid this, because they include a *scope* that is derived from the datacenter. Each plain entry has an
*origin*: the scope of the datacenter in which its node was first registered. Before A merges an entry whose origin is
`west`, it moves its stored entries of `db` to the scoped keys of `east`. Every member does that for itself, with the
same result, so both nodes survive. Only an entry whose key has no room for a scope cannot move.

Releases up to 0.6.0 write no origin. It is inferred from the datacenter in the entry for the external node itself, as
published by the same member. If that entry may still be on its way, the member's other entries are *deferred*. If there
is none, they are assumed to belong to the stored node.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace

from shoal.node.runtime.supervisor import Supervisor
from shoal.node.services.external.entries import ExternalEntries, publication_order
from shoal.node.services.external.moves import fits_scope, origin_of, plan_copies, plan_tombstones
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey, ExternalNode, Part, make_scope
from shoal.protocol.catalog.manifest import Manifest
from shoal.protocol.error import MalformedMessage
from shoal.protocol.swim.members.coverage import coverage
from shoal.protocol.swim.members.large_values import lacks_capability
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import SCOPES_EXTERNAL_NODES


class ExternalCollisions:
    """Sits between the catalog's facts and the entries."""

    def __init__(self, entries: ExternalEntries, membership: Membership, datacenters: Callable[[], set[str]]) -> None:
        """`datacenters` returns those that have a listed member."""
        self.deferred: dict[MemberId, dict[ExternalKey, tuple[ExternalEntry, Manifest | None]]] = {}
        """Entries without an origin, from members whose entry for the node itself may still be on its way."""
        self._entries = entries
        self._membership = membership
        self._datacenters = datacenters

    def restore(self, stored: Mapping[ExternalKey, ExternalEntry], supervisor: Supervisor) -> None:
        """Merge the entries on disk, and give an origin to those of older releases."""
        origins = {}
        for key, entry in stored.items():
            if key.part is Part.NODE and not key.scope:
                with supervisor.contain(__name__):
                    datacenter = _datacenter_in(entry)
                    origins[key] = entry.origin or (b"" if datacenter is None else make_scope(datacenter))
        for key in sorted(stored, key=publication_order):
            entry = stored[key]
            origin = entry.origin or origins.get(key.node_key, b"")
            supervisor.call(self._entries.merge, key, replace(entry, origin=origin))

    def put(self, owner: MemberId, key: ExternalKey, entry: ExternalEntry | None, manifest: Manifest | None) -> None:
        """Merge the entry that a member publishes, or record with None that it publishes none."""
        self._forget_deferred(owner, key)
        if entry is not None and not key.scope and self._entries.accepts(key, entry):
            origin = entry.origin or self._infer_origin(owner, key, entry)
            if origin is None:
                self.deferred.setdefault(owner, {})[key] = entry, manifest
                return
            entry = replace(entry, origin=origin)
            if self._entries.admits(key, entry):
                self._vacate_for(key, entry)
        self._entries.put(owner, key, entry, manifest)

    def retry(self, owner: MemberId) -> None:
        """Merge a member's deferred entries, if all its facts have arrived."""
        if not self._is_behind(owner):
            for key, (entry, manifest) in self.deferred.pop(owner, {}).items():
                self.put(owner, key, entry, manifest)

    def _forget_deferred(self, owner: MemberId, key: ExternalKey) -> None:
        if owner in self.deferred:
            self.deferred[owner].pop(key, None)
            if not self.deferred[owner]:
                del self.deferred[owner]

    def _vacate_for(self, key: ExternalKey, entry: ExternalEntry) -> None:
        """Move the stored node away from its plain keys if an entry of another origin needs them."""
        entries = self._entries
        origin = origin_of(entries, key)
        if not origin or entry.origin in (b"", origin) or (node := entries.node(key)) is None:
            return
        keys = [one for one in entries.registered_keys(key) if self._moves_to(one, origin)]
        # A tombstone for a key that the stored node does not use overwrites nothing.
        if not entry.body and key not in keys:
            return
        # Only members of the node's own datacenter write tombstones for the old keys. A member elsewhere may have only
        # some of the entries, and its tombstones would leave the others behind without their node.
        is_home = node.datacenter.lower() == self._datacenter_of(self._membership.own_id)
        tombstones = plan_tombstones(entries, keys)
        for moved_key, moved in plan_copies(entries, keys, origin).items():
            entries.merge(moved_key, moved)
        for old_key, tombstone in tombstones.items():
            if is_home:
                entries.merge(old_key, tombstone)
            else:
                entries.discard(old_key)

    def _moves_to(self, key: ExternalKey, origin: bytes) -> bool:
        entry = self._entries.get(key)
        return entry is not None and entry.origin in (b"", origin) and fits_scope(key, origin)

    # --- older releases -------------------------------------------------------------------------

    def _infer_origin(self, owner: MemberId, key: ExternalKey, entry: ExternalEntry) -> bytes | None:
        """Return the origin of an entry that has none; empty if it is unknown, and None if it may yet become known."""
        claimed = _datacenter_in(entry) if key.part is Part.NODE else self._datacenter_claimed_by(owner, key)
        origin = origin_of(self._entries, key)
        node = self._entries.node(key)
        if node is None:
            return origin or (b"" if claimed is None else make_scope(claimed))
        member = self._membership.get(owner)
        # A release without scopes has one node per name in the whole cluster, so it replaces the stored one on purpose.
        if member is None or lacks_capability(member, SCOPES_EXTERNAL_NODES):
            return origin
        home = node.datacenter.lower()
        if claimed is None:
            return None if self._datacenter_of(owner) != home and self._is_behind(owner) else origin
        # Two names are two sites only if both have members. Otherwise the datacenter was renamed.
        is_other_site = claimed != home and {claimed, home} <= {name.lower() for name in self._datacenters()}
        return make_scope(claimed) if is_other_site else origin

    def _datacenter_claimed_by(self, owner: MemberId, key: ExternalKey) -> str | None:
        fact = self._membership.facts.get(owner, key.node_key.encode())
        with suppress(MalformedMessage):
            return None if fact is None else _datacenter_in(ExternalEntry.decode(fact.value))
        return None

    def _datacenter_of(self, id: MemberId) -> str:
        member = self._membership.get(id)
        return "" if member is None else datacenter_of(member).lower()

    def _is_behind(self, id: MemberId) -> bool:
        member = self._membership.get(id)
        return member is not None and member.is_live and coverage(self._membership.facts, member.record).is_behind


def _datacenter_in(entry: ExternalEntry) -> str | None:
    """Return the lowercase datacenter in a node's own entry; None for a tombstone or a malformed entry."""
    try:
        return ExternalNode.decode(entry.body).datacenter.lower()
    except MalformedMessage:
        return None
