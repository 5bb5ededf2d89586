"""Applies the operator's expectations (`protocol.catalog.expectation`) to the counts of instances."""

from collections.abc import Callable
from functools import partial
from typing import Final

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.service_health import HealthFilter, read_instances
from shoal.api.facade.status.roles import tags_of
from shoal.api.facade.status.tally import ANYWHERE, Expected, ServiceKey, Tally
from shoal.node.node import Node
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.expectation import Where
from shoal.protocol.catalog.loss import required_tags_of

_OUTSIDE_SCOPE: Final = {
    Where.DATACENTERS: Expected.ELSEWHERE,
    Where.ANYWHERE: Expected.IN_ANY,
    Where.NEVER: Expected.NEVER,
}
"""What an expectation means for a datacenter that it does not name."""


def apply_expectations(
    tallies: dict[ServiceKey, Tally],
    node: Node,
    catalog: CatalogView,
    health: HealthFilter,
    includes: Callable[[str], bool],
) -> Steps[None]:
    """Adjust the tallies, and add those of expected services without an instance. `includes` selects datacenters."""
    expectations = node.catalog.expectations
    for expectation in expectations.current():
        service = expectation.service
        for datacenter in filter(includes, expectation.datacenters):
            tally = tallies.setdefault(ServiceKey(service, datacenter), Tally(health))
            tally.expect_here(is_partial=catalog.completeness.is_partial_in(datacenter))
        if expectation.where is Where.ANYWHERE:
            tallies[ServiceKey(service, ANYWHERE)] = yield from _count_everywhere(node, catalog, health, service)
        yield

    for key, tally in tallies.items():
        if tally.expected is not Expected.HERE and (found := expectations.of(key.service)) is not None:
            tally.expected = _OUTSIDE_SCOPE[found.where]
            tally.missing_tags = tally.missing_tags and ()
            _drop_own_finding(tally, tallies.get(ServiceKey(key.service, ANYWHERE)))
        yield


def _drop_own_finding(tally: Tally, everywhere: Tally | None) -> None:
    """Report a service that is down everywhere only once, and one that is never expected not at all."""
    if everywhere is not None and everywhere.state == "down":
        everywhere.failing_on |= tally.failing_on
        tally.failing_on = set()
    elif tally.expected is Expected.NEVER:
        tally.failing_on = set()


def _count_everywhere(node: Node, catalog: CatalogView, health: HealthFilter, service: str) -> Steps[Tally]:
    """Return a tally that is either passing or an outage. The datacenters' own tallies report anything in between."""
    required = {tag for losses in node.catalog.losses.pending(service) for loss in losses for tag in loss.required_tags}
    offered: set[str] = set()
    tally = Tally(health)
    instances = yield from read_instances(catalog.instances(service), partial(catalog.checks_of, service=service))
    for instance in instances:
        required |= required_tags_of(instance.service.value)
        if instance.status in health.value:
            offered |= tags_of(instance)
            tally.passing = 1
        yield
    tally.missing_tags = tuple(sorted(required - offered))
    tally.critical = 1 - tally.passing
    tally.expected = Expected.HERE
    tally.is_in_doubt = catalog.completeness.is_partial
    return tally
