"""The checks that aliases mirror, read from the catalog, which has those of this node too."""

from collections.abc import Sequence

from shoal.node.catalog_sync import CatalogSync
from shoal.node.services.catalog import Catalog
from shoal.node.services.topic_index import NODES, Topic
from shoal.protocol.catalog.check import Check, serf_health
from shoal.protocol.status import Status
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId


class CatalogChecks:
    """Satisfies `node.services.checks.alias.CheckSource`."""

    def __init__(self, catalog: Catalog, membership: Membership, sync: CatalogSync | None = None) -> None:
        self._catalog = catalog
        self._membership = membership
        self._sync = sync

    def checks(self, node: str, service_id: str) -> Sequence[Check] | None:
        """Return the checks of a service and of its node by id; of a named member serfHealth comes first."""
        id = self._find(node)
        if id is None:
            return None
        facts = self._catalog.of(id)
        if service_id and service_id not in facts.services:
            return None
        held = (facts.checks[id].value for id in sorted(facts.checks))
        checks = [check for check in held if check.service_id in ("", service_id)]
        member = self._membership.get(id)
        return [serf_health(member.status is Status.FAILED), *checks] if node and member is not None else checks

    async def wait_synced(self, node: str) -> None:
        """Wait for the first catalog sync, unless the node is this one."""
        if self._sync is not None and self._find(node) != self._membership.own_id:
            await self._sync.wait_readable()

    async def wait(self, node: str, service_id: str) -> None:
        """Return once they may have changed."""
        topic = self._topic(node, service_id)
        await self._catalog.topics.wait(topic, self._catalog.topics.index(topic))

    def _find(self, node: str) -> MemberId | None:
        return self._catalog.find(node) if node else self._membership.own_id

    def _topic(self, node: str, service_id: str) -> Topic:
        """Return what changes with them, and with as little else as possible: a node may have thousands of aliases."""
        id = self._find(node)
        if id is None:
            return NODES
        service = self._catalog.of(id).services.get(service_id)
        return self._catalog.listings.node_topic(id) if service is None else ("service", service.value.name.lower())
