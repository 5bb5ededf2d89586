"""Decides under which keys the external nodes of each datacenter are published.

Two datacenters may each have an external node named `db`. Their keys must then differ, so keys can include a *scope*
that is derived from the datacenter (`protocol.catalog.external`). But older releases read only *plain* keys, which have
no scope, and each name has only one set of those. The choice therefore depends on the cluster:

    cluster                                     keys of a new node
    only ever one datacenter                    plain, so that the cluster can be rolled back
    a member of an older release is listed      plain; rejected if another datacenter has them
    several datacenters, now or earlier         scoped, so that two sites cannot pick the same keys
    a partial view                              scoped, unless older members are in the only datacenter

All keys of one node have the same scope. The node is identified by its name and by the datacenter in its own entry, not
by its keys, so it can move to other keys (`moves`).

Suppose that A registers `db` while its view is partial. It chooses scoped keys, because a datacenter that it cannot see
may be using the plain ones. Then its view becomes complete, and shows a single datacenter. The *carriers* of `db`, the
members that publish it, now move it to the plain keys. If B has registered `db` in the same datacenter under other keys
in the meantime, they merge the two copies.

A site that has been reaped may only be cut off, so a node never forgets that it has seen several datacenters, and
passes that on together with the scoped nodes (`multi_site`).
"""

import logging
from dataclasses import replace
from math import inf

import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.catalog import Catalog
from shoal.node.services.expectation_registry import ExpectationRegistry
from shoal.node.services.external.moves import origin_of, plan_copies, plan_tombstones
from shoal.node.services.external.registry import ExternalRegistry
from shoal.node.services.external.rename import RECONCILE_INTERVAL_S, ExternalRename
from shoal.node.storage.external import ExternalStore
from shoal.node.view.completeness import Completeness
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.catalog.external import ExternalKey, Part
from shoal.protocol.characters import fold_name
from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.members.large_values import (
    NAMES_SHOWN_MAX,
    lacks_capability,
    older_members,
    require_capability,
)
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.wire.statement import SCOPES_EXTERNAL_NODES

_log = logging.getLogger("shoal.catalog")


class ExternalPlacement:
    """Finds and chooses the keys of external nodes. A node is represented by the key of its own entry."""

    def __init__(
        self,
        store: ExternalStore,
        registry: ExternalRegistry,
        catalog: Catalog,
        membership: Membership,
        completeness: Completeness,
        datacenter: str,
        expectations: ExpectationRegistry,
    ) -> None:
        """Load what earlier runs knew about the datacenters.

        Raises:
            StoreError: the database cannot be read.
        """
        self.lock = trio.Lock()
        """Held from the choice of a node's keys until they are saved."""
        self._store = store
        self._registry = registry
        self._catalog = catalog
        self._entries = catalog.external
        self._membership = membership
        self._completeness = completeness
        self._is_multi_site = store.load_is_multi_site()
        self._rename = ExternalRename(
            store, registry, catalog, membership, completeness, datacenter, self.lock, expectations
        )

    # --- requests -------------------------------------------------------------------------------

    def find(self, name: str, datacenter: str) -> list[ExternalKey]:
        """Return the copies of a node in a datacenter, plain keys first. There is rarely more than one."""
        return self._entries.find(name, datacenter)

    def choose(self, name: str, datacenter: str) -> ExternalKey:
        """Return the key under which a node is registered, or else the one to register it under.

        Raises:
            InvalidRequest: the name is in use in another datacenter, and a member cannot tell the two apart.
        """
        if found := self.find(name, datacenter):
            return found[0]
        taken = self._entries.nodes_named(name)
        plain = ExternalKey(fold_name(name), Part.NODE)
        member = self._catalog.find_member(name)
        if plain in taken or member is not None:
            other = taken[plain].datacenter if member is None else datacenter_of(member)
            problem = f"the node {name!r} is in the datacenter {other!r}, and cannot also be in {datacenter!r}"
            require_capability(self._membership, SCOPES_EXTERNAL_NODES, problem)
        if plain not in taken and self._needs_plain_keys():
            return plain
        return self._entries.unused_key(name, datacenter)

    def keys_to_deregister(self, keys: list[ExternalKey]) -> list[ExternalKey]:
        """Add the plain keys to which a host that misses the deregistration of some scoped keys might move them."""
        if self._is_multi_site and not older_members(self._membership, SCOPES_EXTERNAL_NODES):
            return keys
        plain = [replace(key, scope=b"") for key in keys if key.scope]
        return keys + [key for key in plain if self._entries.node(key) is None]

    def _needs_plain_keys(self) -> bool:
        self._record_datacenters()
        has_older_members = bool(older_members(self._membership, SCOPES_EXTERNAL_NODES))
        if self._completeness.is_partial:  # another datacenter may be using them without this node's knowledge
            return len(self._datacenters()) <= 1 and has_older_members and self._completeness.is_readable
        return not self._is_multi_site or has_older_members

    def _record_datacenters(self) -> None:
        if not self._is_multi_site and (self._catalog.multi_site or len(self._datacenters()) > 1):
            self._is_multi_site = True
            self._store.put_is_multi_site()

    def _datacenters(self) -> set[str]:
        return {name.lower() for name in self._catalog.datacenters()}

    # --- changes of the cluster -----------------------------------------------------------------

    def warn_if_older(self, change: Change) -> None:
        """Log which of the nodes that this node carries a member that has just joined or restarted cannot see."""
        member = self._membership.get(change.id)
        if member is None or not lacks_capability(member, SCOPES_EXTERNAL_NODES):
            return
        names = {key.node for key in self._registry.scoped_nodes()}
        hidden = sorted(filter(self._catalog.nodes.is_shared_name, names))
        if hidden:
            _log.warning(
                "member %s runs an older release and cannot see external nodes whose name is also used in another "
                "datacenter, such as %s: upgrade it",
                change.name,
                ", ".join(map(ascii, hidden[:NAMES_SHOWN_MAX])),
            )

    async def run(self) -> None:
        """Follow a rename of this node's datacenter, and consolidate after each change, until canceled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._rename.run)
            while True:
                changed = self._entries.changed = trio.Event()
                self._record_datacenters()
                if self._entries or self._catalog.expectations:
                    self._rename.remember_peers()
                if self._is_multi_site and not self._catalog.multi_site and self._has_scoped_nodes():
                    self._catalog.multi_site.set()
                if not (self._registry.scoped_nodes() or self._entries.stranded_nodes()):
                    await changed.wait()
                else:
                    await self.consolidate()
                    with trio.move_on_after(RECONCILE_INTERVAL_S if self._completeness.is_partial else inf):
                        await changed.wait()
                await trio.sleep(RECONCILE_INTERVAL_S)

    def _has_scoped_nodes(self) -> bool:
        return any(key.scope for key in self._entries.nodes())

    async def consolidate(self) -> None:
        """Move the scoped nodes that this node carries if they have another copy, or belong under the plain keys."""
        needs_plain_keys = self._needs_plain_keys()
        for source in self._registry.scoped_nodes():
            await yield_if_busy()
            async with self.lock:
                nodes = self._entries.nodes_named(source.node)
                if source not in nodes:
                    continue
                target = self.find(source.node, nodes[source].datacenter)[0]
                if len(nodes) == 1 and needs_plain_keys:
                    target = replace(source, scope=b"")
                if target != source:
                    await self._move(source, target)
        # A member that had not seen a move may have written services or checks under the old keys. Those entries are
        # stranded without their node, so they follow it.
        for source in self._entries.stranded_nodes():
            await yield_if_busy()
            async with self.lock:
                target = replace(source, scope=b"")
                has_moved = self._entries.node(target) is not None and origin_of(self._entries, target) == source.scope
                keys = self._entries.registered_keys(source)
                if has_moved and not self._entries.body(source) and any(map(self._registry.carries, keys)):
                    await self._move(source, target)

    async def _move(self, source: ExternalKey, target: ExternalKey) -> None:
        keys = self._entries.registered_keys(source)
        # A service that moved before its checks had arrived would count as passing under its new key.
        if not any(map(self._entries.awaits_checks, keys)):
            edit = plan_copies(self._entries, keys, target.scope) | plan_tombstones(self._entries, keys)
            await self._registry.try_move(source.node, edit)
