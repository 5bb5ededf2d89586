"""Decides under which keys the external nodes of each datacenter are published.

A node is identified by its name and by the datacenter in its own entry. All its keys have the same *scope*
(`protocol.catalog.external`). Each name has one set of plain keys, which every release reads:

    cluster                                     keys of a new node
    one datacenter                              plain, so that the cluster can be rolled back
    a member of an older release is listed      plain; rejected if another datacenter has them
    several datacenters                         scoped, so that two sites cannot pick the same keys
    a partial view                              scoped, unless older members are in the only datacenter

When the cluster changes, the member that holds a scoped node moves it to the plain keys if this table calls for them.
It also merges two copies that were registered at the same time in one datacenter.

A datacenter has been renamed when its last member restarts in another one. That member takes the external nodes along.
The nodes of a datacenter whose members have failed or left stay where they are.
"""

import logging
from collections.abc import Mapping
from dataclasses import replace
from itertools import count
from math import inf

import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.catalog import Catalog
from shoal.node.services.external_registry import RECONCILE_INTERVAL_S, ExternalRegistry
from shoal.node.storage.error import StoreError
from shoal.node.storage.external import ExternalStore
from shoal.node.view.completeness import Completeness
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.catalog.external import ExternalKey, ExternalNode, Part, make_scope
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Change
from shoal.protocol.swim.members.large_values import (
    NAMES_SHOWN_MAX,
    lacks_capability,
    older_members,
    require_capability,
)
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.wire.statement import SCOPES_EXTERNAL_NODES
from shoal.protocol.wire.text import fold_name

RENAME_WINDOW_S = 600
"""How long a member that has changed its datacenter waits for the old one to become empty. After that, it has moved."""

_log = logging.getLogger("shoal.catalog")


class ExternalPlacement:
    """Finds and chooses the keys of external nodes. A node is represented by the key of its own entry."""

    def __init__(
        self,
        store: ExternalStore,
        registry: ExternalRegistry,
        catalog: Catalog,
        membership: Membership,
        sync: Completeness,
        datacenter: str,
    ) -> None:
        """Load the datacenter of the previous run.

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
        self._sync = sync
        self._datacenter = datacenter
        self._former = (store.load_datacenter() or self._guess_datacenter()).lower()
        if self._former == datacenter.lower():
            store.put_datacenter(datacenter)

    def _guess_datacenter(self) -> str:
        """Older releases do not store their datacenter. If all their external nodes are in one, assume that one."""
        stored = self._registry.stored_datacenters()
        return stored.pop() if len(stored) == 1 else self._datacenter

    # --- requests -------------------------------------------------------------------------------

    def find(self, name: str, datacenter: str) -> list[ExternalKey]:
        """Return the copies of a node in a datacenter, plain keys first. There is rarely more than one."""
        nodes = self._entries.nodes_named(name)
        return [key for key, node in nodes.items() if node.datacenter.lower() == datacenter.lower()]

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
        candidates = (replace(plain, scope=make_scope(datacenter, attempt)) for attempt in count())
        return next(key for key in candidates if key not in taken)  # a renamed datacenter keeps its scope

    def _needs_plain_keys(self) -> bool:
        has_one_datacenter = len(self._datacenters()) <= 1
        has_older_members = bool(older_members(self._membership, SCOPES_EXTERNAL_NODES))
        if self._sync.is_partial:  # another datacenter may be using them without this node's knowledge
            return has_one_datacenter and has_older_members and self._sync.is_readable
        return has_one_datacenter or has_older_members

    def _datacenters(self) -> set[str]:
        return {name.lower() for name in self._catalog.datacenters()}

    # --- changes of the cluster -----------------------------------------------------------------

    def warn_if_older(self, change: Change) -> None:
        """Log this node's external nodes that a member that has just joined or restarted will not be able to see."""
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
            if self._former != self._datacenter.lower():
                nursery.start_soon(self._follow_rename)
            while True:
                changed = self._entries.changed
                if not self._registry.scoped_nodes():
                    await changed.wait()
                else:
                    await self.consolidate()
                    with trio.move_on_after(RECONCILE_INTERVAL_S if self._sync.is_partial else inf):
                        await changed.wait()
                await trio.sleep(RECONCILE_INTERVAL_S)

    async def consolidate(self) -> None:
        """Move this node's scoped nodes that have another copy, or that belong under the plain keys."""
        needs_plain_keys = self._needs_plain_keys()
        for source in self._registry.scoped_nodes():
            await yield_if_busy()
            async with self.lock:
                nodes = self._entries.nodes_named(source.node)
                if source not in nodes:
                    continue
                node = nodes[source]
                target = self.find(source.node, node.datacenter)[0]
                if len(nodes) == 1 and needs_plain_keys:
                    target = replace(source, scope=b"")
                if target != source:
                    await self._try_save(source, self._move(source, target, node))

    async def _follow_rename(self) -> None:
        waited_s = 0.0
        while waited_s < RENAME_WINDOW_S:
            if not self._sync.is_partial:
                if self._former not in self._datacenters() and await self._adopt():
                    break
                waited_s += RECONCILE_INTERVAL_S
            await trio.sleep(RECONCILE_INTERVAL_S)
        self._store.put_datacenter(self._datacenter)

    async def _adopt(self) -> bool:
        """Move the nodes of the former datacenter to the current one; return whether all were saved."""
        names = {one.name for one in self._catalog.nodes.external.values() if one.datacenter.lower() == self._former}
        if names:
            _log.warning("%s has no members left: moving its external nodes to %s", self._former, self._datacenter)
        for name in sorted(names):
            await yield_if_busy()
            async with self.lock:
                for source in self.find(name, self._former):
                    node = replace(self._entries.nodes_named(name)[source], datacenter=self._datacenter)
                    existing = self.find(name, self._datacenter)
                    bodies = self._move(source, existing[0], node) if existing else {source: node.encode()}
                    if not await self._try_save(source, bodies):
                        return False
        return True

    def _move(self, source: ExternalKey, target: ExternalKey, node: ExternalNode) -> dict[ExternalKey, bytes]:
        """Return the edit that moves a node's entries to other keys. Of two registrations, the newer one is kept."""
        keys = self._entries.registered_keys(source)
        # Checks precede their services, and the node is listed last, so that no instance appears without its checks.
        keys.sort(key=lambda key: (key.part is Part.NODE, key.part is Part.SERVICE))
        bodies = {}
        for key in keys:
            moved = replace(key, scope=target.scope)
            if self._entries.registered_at(key) > self._entries.registered_at(moved):
                bodies[moved] = node.encode() if key == source else self._entries.body(key)
        return bodies | dict.fromkeys(reversed(keys), b"")

    async def _try_save(self, source: ExternalKey, bodies: Mapping[ExternalKey, bytes]) -> bool:
        try:
            await self._registry.save(bodies)
        except (InvalidRequest, StoreError) as error:
            _log.warning("cannot move the external node %a: %s", source.node, error)
            return False
        return True
