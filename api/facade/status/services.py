"""Services with failing instances. Each datacenter is judged separately, because lookups stay within one.

Instances in maintenance do not count. An instance that fails because of its node, which has failed or has a failing
check, is a consequence of the node's finding and does not get another one. The agent's own metrics service on such a
node does not count either, because it would only repeat that finding.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from shoal.api.facade.catalog import CatalogNode, CatalogView
from shoal.api.facade.service_health import NodeChecks, worst_status
from shoal.api.facade.status.finding import Finding, Kind, list_names
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.dns import AGENT_SERVICE, METRICS_ID
from shoal.protocol.catalog.service import Service

ServiceState = Literal["passing", "degraded", "down", "maintenance"]
STATES_BEST_FIRST = ("maintenance", "passing", "degraded", "down")
NODE_CAUSES = (Kind.MEMBER_FAILED, Kind.MEMBER_FLAPPING, Kind.ADDRESS_UNREACHABLE, Kind.NODE_CHECK_FAILING)


class ServiceKey(NamedTuple):
    """A service in one datacenter, whose name is in lowercase."""

    service: str
    datacenter: str


@dataclass(slots=True)
class Tally:
    """The instances of a service in one datacenter."""

    in_maintenance: int = 0
    statuses: Counter[CheckStatus] = field(default_factory=Counter)
    failing_on: set[str] = field(default_factory=set)
    """The live nodes on which an instance's own checks are not passing."""

    @property
    def state(self) -> ServiceState:
        """The verdict. An instance with a warning still gets traffic, so its service is not down."""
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
        self.tallies: defaultdict[ServiceKey, Tally] = defaultdict(Tally)
        self.datacenters: set[str] = set()
        self.failing_node_checks: Counter[str] = Counter()
        """By datacenter."""
        self._affected: defaultdict[str, set[ServiceKey]] = defaultdict(set)
        """The services on each node that is failing as a whole."""
        self._providers: set[str] = set()
        """The nodes that have instances in the catalog."""
        self._node_checks: defaultdict[str, set[str]] = defaultdict(set)
        """The nodes on which a node check is failing, by the check's name."""

    def read(self, catalog: CatalogView, includes: Callable[[str], bool] = lambda _: True) -> Steps[None]:
        """Count the instances in the datacenters that `includes` selects by their lowercase names."""
        for node in catalog.nodes():
            datacenter = node.datacenter.lower()
            if not includes(datacenter):
                yield
                continue
            self.datacenters.add(datacenter)
            services = catalog.services_of(node)
            checks = NodeChecks(catalog.checks_of(node))
            failing = [one.check for one in checks.of_node if one.check.status is not CheckStatus.PASSING]
            if checks.node_maintenance:
                self.in_maintenance.add(node.name)
            elif not node.is_failed:  # a failed node has its own finding
                self.failing_node_checks[datacenter] += len(failing)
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
        key = ServiceKey(service.name, node.datacenter.lower())
        tally = self.tallies[key]
        if checks.maintenance(service):
            tally.in_maintenance += 1
            if not checks.node_maintenance:  # otherwise the node is listed instead
                self.in_maintenance.add(f"{service.name} on {node.name}")
            return
        tally.statuses[checks.status(service)] += 1
        if is_node_failing:
            self._affected[node.name].add(key)
        fails_own_checks = worst_status(checks.of_service(service)) is not CheckStatus.PASSING
        if fails_own_checks and not node.is_failed:  # the results from a failed node are stale
            tally.failing_on.add(node.name)

    def add_lost(self, node: str, services: Iterable[str], datacenter: str) -> None:
        """Count a failed node's instances from before this node started, unless the catalog has its instances."""
        if node not in self._providers:
            for name in (name for name in services if name != AGENT_SERVICE):
                key = ServiceKey(name, datacenter.lower())
                self.datacenters.add(key.datacenter)
                self.tallies[key].statuses[CheckStatus.CRITICAL] += 1
                self._affected[node].add(key)

    def counts(self) -> Counter[ServiceState]:
        """Count the services in each state. A service has the state of its worst datacenter."""
        worst: dict[str, ServiceState] = {}
        for key, tally in self.tallies.items():
            state = tally.state
            worst[key.service] = max(state, worst.get(key.service, state), key=STATES_BEST_FIRST.index)
        return Counter(worst.values())

    def _describe(self, key: ServiceKey) -> str:
        return f"{key.service} in {key.datacenter}" if len(self.datacenters) > 1 else key.service

    def findings(self) -> Iterator[Finding]:
        """Yield the failing node checks, and the services whose own checks are failing."""
        for name, nodes in sorted(self._node_checks.items()):
            summary = f"Node check {name} is not passing on {list_names(nodes)}."
            yield Finding(Kind.NODE_CHECK_FAILING, summary, tuple(sorted(nodes)))
        for key in sorted(key for key, tally in self.tallies.items() if tally.failing_on):
            tally = self.tallies[key]
            passing = tally.statuses[CheckStatus.PASSING]
            is_down = tally.state == "down"
            share = "no passing instance" if is_down else f"{passing} of {tally.statuses.total()} instances passing"
            if warning := tally.statuses[CheckStatus.WARNING]:
                share += f" and {warning} with a warning"
            summary = f"Service {self._describe(key)} has {share}: see its checks on {list_names(tally.failing_on)}."
            kind = Kind.SERVICE_DOWN if is_down else Kind.SERVICE_DEGRADED
            yield Finding(kind, summary, tuple(sorted(tally.failing_on)), (key.service,), is_down)

    def add_consequences(self, finding: Finding) -> Finding:
        """Add the services that a finding about nodes affects. It becomes critical if one of them is down."""
        affected = {key for node in finding.members for key in self._affected.get(node, ())}
        if finding.kind not in NODE_CAUSES or not affected:
            return finding
        down = {key for key in affected if self.tallies[key].state == "down"}
        summary = finding.summary
        for state, keys in (("down", down), ("degraded", affected - down)):
            if keys:
                summary += f" Services {state}: {list_names(map(self._describe, keys))}."
        names = {key.service for key in affected}
        return replace(finding, summary=summary, services=tuple(sorted(names)), is_critical=bool(down))
