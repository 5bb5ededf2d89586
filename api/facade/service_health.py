"""The tags and health of service instances, as all front ends compute them.

A node's checks count for every service on that node. A member may have 8,000 instances of a service and as many node
checks, so a response that repeats each check for each instance could have 64 million entries. Beyond a limit, only
each node's worst checks are repeated, which does not change the status of any instance.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from typing import Final, NamedTuple, Self

from shoal.api.facade.catalog import CatalogNode, Offer
from shoal.node.runtime.scheduler import Steps, sort
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service

SEVERITIES: Final = (CheckStatus.PASSING, CheckStatus.WARNING, CheckStatus.CRITICAL)
"""From the best to the worst."""
REPEATED_MAX: Final = 65_536
"""Node checks in one response, counted per instance: four for each of 16,384 nodes. That is about 15 MB, or ten times
as much with the longest notes and output."""


class HealthFilter(Enum):
    """The statuses that a lookup accepts."""

    ANY = SEVERITIES
    USABLE = (CheckStatus.PASSING, CheckStatus.WARNING)
    PASSING = (CheckStatus.PASSING,)

    @classmethod
    def for_listing(cls, *, only_passing: bool) -> HealthFilter:
        """Return the filter of a list that shows the status of each instance."""
        return cls.PASSING if only_passing else cls.ANY

    @classmethod
    def for_dns(cls, *, only_passing: bool) -> HealthFilter:
        """Return the filter of DNS, whose clients see no status. Status judges services by it."""
        return cls.PASSING if only_passing else cls.USABLE


class NodeChecks:
    """A node's checks grouped by service, read once for what may be thousands of services."""

    def __init__(self, checks: Iterable[ListedCheck]) -> None:
        self._by_service: dict[str, list[ListedCheck]] = {}
        for listed in checks:
            self._by_service.setdefault(listed.check.service_id, []).append(listed)
        self.of_node = self._by_service.get("", [])
        self._node_status = worst_status(self.of_node)
        self.node_maintenance = _find_maintenance(self.of_node)

    def of_service(self, service: Service) -> list[ListedCheck]:
        """Return a service's own checks."""
        return self._by_service.get(service.id, []) if service.id else []

    def status(self, service: Service) -> CheckStatus:
        """Return the worst status of the checks that count for a service."""
        own = worst_status(self.of_service(service))
        return max(own, self._node_status, key=SEVERITIES.index)

    def maintenance(self, service: Service) -> Check | None:
        """Return the check that puts a service into maintenance: its own, or else its node's."""
        return _find_maintenance(self.of_service(service)) or self.node_maintenance

    def cut(self, count: int) -> None:
        """Keep only the worst `count` node checks."""
        if len(self.of_node) > count:
            self.of_node = sorted(self.of_node, key=_severity, reverse=True)[:count]


class Instance(NamedTuple):
    """A service on a node, with the checks that the node had at the same moment."""

    node: CatalogNode
    service: Indexed[Service]
    node_checks: NodeChecks

    @property
    def status(self) -> CheckStatus:
        """The worst status of its checks; passing if it has none."""
        return self.node_checks.status(self.service.value)

    @property
    def checks(self) -> list[ListedCheck]:
        """The node's checks, followed by the service's own."""
        return self.node_checks.of_node + self.node_checks.of_service(self.service.value)


def read_instances(
    offers: Iterable[Offer], checks_of: Callable[[CatalogNode], Sequence[ListedCheck]]
) -> Steps[list[Instance]]:
    """Read each node in a single step. An instance deregistered between two steps would lose its checks and pass."""
    instances: list[Instance] = []
    for node, services in offers:
        if services:
            checks = NodeChecks(checks_of(node))
            instances += [Instance(node, service, checks) for service in services]
        yield
    return instances


def limit_repeats(nodes: Sequence[NodeChecks]) -> Steps[None]:
    """Apply `REPEATED_MAX` to a response. `nodes` has one entry per instance."""
    if sum(len(checks.of_node) for checks in nodes) > REPEATED_MAX:
        for checks in nodes:
            checks.cut(max(1, REPEATED_MAX // len(nodes)))
            yield


class TagsByService(dict[str, set[str]]):
    """The tags of all instances, by the name of their service."""

    @classmethod
    def of(cls, offers: Iterable[Sequence[Indexed[Service]]]) -> Steps[Self]:
        """Collect the tags of the services of some nodes."""
        tags = cls()
        for services in offers:
            for service in services:
                tags.add(service.value)
                yield
            yield
        return tags

    def add(self, service: Service) -> None:
        """Add an instance's tags."""
        self.setdefault(service.name, set()).update(service.tags)

    def in_order(self) -> Steps[list[tuple[str, list[str]]]]:
        """Return the names with their tags, both sorted."""
        named = []
        for name in (yield from sort(list(self))):
            named.append((name, (yield from sort(list(self[name])))))
            yield
        return named


def worst_status(checks: Iterable[ListedCheck]) -> CheckStatus:
    """Return the worst status of the checks, or passing if there are none."""
    return max((listed.check.status for listed in checks), key=SEVERITIES.index, default=CheckStatus.PASSING)


def _find_maintenance(checks: Iterable[ListedCheck]) -> Check | None:
    return next((listed.check for listed in checks if listed.check.is_maintenance), None)


def _severity(listed: ListedCheck) -> int:
    return SEVERITIES.index(listed.check.status)
