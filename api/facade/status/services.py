"""Services with failing instances.

Instances in maintenance do not count. An instance that fails because of its node, which has failed or has a failing
check, is a consequence of the node's finding and does not get another one. The agent's own metrics service on such a
node does not count either, because it would only repeat that finding.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Literal

from shoal.api.facade.catalog import CatalogNode, CatalogView
from shoal.api.facade.service_health import NodeChecks, worst_status
from shoal.api.facade.status.finding import Finding, Kind, list_names
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service

ServiceState = Literal["passing", "degraded", "down", "maintenance"]
NODE_CAUSES = (Kind.MEMBER_FAILED, Kind.MEMBER_FLAPPING, Kind.ADDRESS_UNREACHABLE, Kind.NODE_CHECK_FAILING)


@dataclass(slots=True)
class _Tally:
    statuses: Counter[CheckStatus] = field(default_factory=Counter)
    failing_on: set[str] = field(default_factory=set)
    """The live nodes on which an instance's own checks are not passing."""

    @property
    def state(self) -> ServiceState:
        total = self.statuses.total()
        if not total:
            return "maintenance"
        if self.statuses[CheckStatus.PASSING] == total:
            return "passing"
        return "down" if self.statuses[CheckStatus.CRITICAL] == total else "degraded"


class ServiceHealth:
    """The health of all services. It is empty until `read` has run."""

    def __init__(self) -> None:
        self.in_maintenance: set[str] = set()
        """Nodes, and instances as "SERVICE on NODE"."""
        self._tallies: defaultdict[str, _Tally] = defaultdict(_Tally)
        self._affected: defaultdict[str, set[str]] = defaultdict(set)
        """The services on each node that is failing as a whole."""
        self._providers: set[str] = set()
        """The nodes that have instances in the catalog."""
        self._node_checks: defaultdict[str, set[str]] = defaultdict(set)
        """The nodes on which a node check is failing, by the check's name."""

    def read(self, catalog: CatalogView) -> Steps[None]:
        """Count the instances in a catalog."""
        for node in catalog.nodes():
            services = catalog.services_of(node)
            checks = NodeChecks(catalog.checks_of(node))
            failing = [one.check for one in checks.of_node if one.check.status is not CheckStatus.PASSING]
            if checks.node_maintenance:
                self.in_maintenance.add(node.name)
            elif not node.is_failed:  # a failed node has its own finding
                for check in failing:
                    self._node_checks[check.name or check.id].add(node.name)
            yield
            for listed in services:
                self._providers.add(node.name)
                repeats_node_finding = bool(failing) and listed.value.id == METRICS_ID
                if not repeats_node_finding:
                    self._count(listed.value, node, checks, is_node_failing=bool(failing))
                    yield

    def _count(self, service: Service, node: CatalogNode, checks: NodeChecks, *, is_node_failing: bool) -> None:
        tally = self._tallies[service.name]  # lists the service, even if all its instances are in maintenance
        if checks.maintenance(service):
            if not checks.node_maintenance:  # otherwise the node is listed instead
                self.in_maintenance.add(f"{service.name} on {node.name}")
            return
        tally.statuses[checks.status(service)] += 1
        if is_node_failing:
            self._affected[node.name].add(service.name)
        fails_own_checks = worst_status(checks.of_service(service)) is not CheckStatus.PASSING
        if fails_own_checks and not node.is_failed:  # the results from a failed node are stale
            tally.failing_on.add(node.name)

    def add_lost(self, node: str, services: Iterable[str]) -> None:
        """Count a failed node's instances from before this node started, unless the catalog has its instances."""
        if node not in self._providers:
            for name in (name for name in services if name != AGENT_SERVICE):
                self._tallies[name].statuses[CheckStatus.CRITICAL] += 1
                self._affected[node].add(name)

    def counts(self) -> Counter[ServiceState]:
        """Count the services in each state."""
        return Counter(tally.state for tally in self._tallies.values())

    def findings(self) -> Iterator[Finding]:
        """Yield the failing node checks, and the services whose own checks are failing."""
        for name, nodes in sorted(self._node_checks.items()):
            summary = f"Node check {name} is not passing on {list_names(nodes)}."
            yield Finding(Kind.NODE_CHECK_FAILING, summary, tuple(sorted(nodes)))
        for name in sorted(name for name, tally in self._tallies.items() if tally.failing_on):
            tally = self._tallies[name]
            passing = tally.statuses[CheckStatus.PASSING]
            is_down = tally.state == "down"
            share = "no passing instance" if is_down else f"{passing} of {tally.statuses.total()} instances passing"
            if warning := tally.statuses[CheckStatus.WARNING]:
                share += f" and {warning} with a warning"
            summary = f"Service {name} has {share}: see its checks on {list_names(tally.failing_on)}."
            kind = Kind.SERVICE_DOWN if is_down else Kind.SERVICE_DEGRADED
            yield Finding(kind, summary, tuple(sorted(tally.failing_on)), (name,), is_down)

    def add_consequences(self, finding: Finding) -> Finding:
        """Add the services that a finding about nodes affects. It becomes critical if one of them is down."""
        affected = {name for node in finding.members for name in self._affected.get(node, ())}
        if finding.kind not in NODE_CAUSES or not affected:
            return finding
        down = {name for name in affected if self._tallies[name].state == "down"}
        states = (("down", down), ("degraded", affected - down))
        summary = finding.summary + "".join(f" Services {state}: {list_names(of)}." for state, of in states if of)
        return replace(finding, summary=summary, services=tuple(sorted(affected)), is_critical=bool(down))
