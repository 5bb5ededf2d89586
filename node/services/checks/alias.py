"""Alias checks, which mirror the health of a service or node as the catalog lists it.

An alias has the worst status among the checks of the service and of its node. Aliases that are node checks themselves
are not counted. Otherwise two of them would keep each other critical forever, as they do in Consul.
"""

from collections.abc import Callable, Sequence

import trio

from shoal.node.services.catalog import Catalog
from shoal.node.services.checks.result import CheckResult, critical
from shoal.node.services.topic_index import NODES, Topic
from shoal.node.view.completeness import Completeness
from shoal.protocol.catalog.check import Check, CheckKind, CheckStatus, serf_health
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.status import Status
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.ulid import MemberId


class Aliases:
    """Follows the targets of alias checks. An empty node name means this node, an empty service ID the whole node."""

    def __init__(self, catalog: Catalog, membership: Membership, completeness: Completeness | None = None) -> None:
        self._catalog = catalog
        self._membership = membership
        self._completeness = completeness
        self._lock = trio.Lock()
        """Lets one alias per loop iteration read its checks: a single change can wake thousands of them."""

    async def follow(self, definition: CheckDefinition, report: Callable[[CheckResult], None]) -> None:
        """Report the result of an alias now and after every change of its target, until canceled."""
        node = definition.alias_node
        service_id = definition.alias_service
        topics = self._catalog.topics
        while True:
            if self._completeness is not None and self._find(node) != self._membership.own_id:
                await self._completeness.wait_readable()
            async with self._lock:
                report(mirror(definition, self.checks(node, service_id)))
            topic = self._topic(node, service_id)
            await topics.wait(topic, topics.index(topic))

    def checks(self, node: str, service_id: str) -> Sequence[Check] | None:
        """Return the checks of a service and its node, or None if it is not listed. A named member has serfHealth."""
        id = self._find(node)
        if id is None or (service_id and service_id not in self._catalog.of(id).services):
            return None
        stored = self._catalog.of(id).checks
        member = self._membership.get(id)
        checks = [stored[key].value for key in sorted(stored) if stored[key].value.service_id in ("", service_id)]
        if not node or member is None:
            return checks
        is_failed = member.status is Status.FAILED or self._catalog.nodes.is_held_back(id)
        return [serf_health(is_failed), *checks]

    def _find(self, node: str) -> MemberId | None:
        return self._catalog.find(node) if node else self._membership.own_id

    def _topic(self, node: str, service_id: str) -> Topic:
        """Return the narrowest topic that covers a target."""
        id = self._find(node)
        if id is None:
            return NODES
        service = self._catalog.of(id).services.get(service_id)
        return self._catalog.listings.node_topic(id) if service is None else ("service", service.value.name.lower())


def mirror(definition: CheckDefinition, checks: Sequence[Check] | None) -> CheckResult:
    """Return the result of an alias, with Consul's output. A service without checks passes."""
    if checks is None:
        return critical(f"Service {definition.alias_service} could not be found on node {definition.alias_node}")
    counted = [check for check in checks if check.service_id or check.kind is not CheckKind.ALIAS]
    for status in (CheckStatus.CRITICAL, CheckStatus.WARNING):
        for check in counted:
            if check.status is status:
                output = f'Aliased check "{check.name}" failing: {check.output}'
                return CheckResult(status, output, f'aliased check "{check.name}" is {status.value}')
    return CheckResult(CheckStatus.PASSING, "All checks passing." if counted else "No checks found.")
