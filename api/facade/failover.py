"""Chooses the datacenter that serves a failover lookup, for DNS, HTTP and embedding programs.

The result is that of a catch-all prepared query in Consul: the healthy instances of the first datacenter that has any.
The lookup's origin comes first. The others follow by distance, or as `failover_datacenters` lists them.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from shoal.api.facade.catalog import CatalogView, TopicWatch
from shoal.api.facade.datacenter_ranking import RANKING_WATCHES, DatacenterRanking
from shoal.api.facade.service_health import Instance
from shoal.node.runtime.scheduler import Steps
from shoal.protocol.catalog.check import CheckStatus

FAILOVER_WATCHES: Final = RANKING_WATCHES
"""What a selection depends on besides the service, unless the origin has healthy instances."""


def instance_watches(service: str, fails_over: bool) -> tuple[TopicWatch, ...]:
    """Return what a list of a service's instances depends on."""
    return (TopicWatch("service", service), *(FAILOVER_WATCHES if fails_over else ()))


@dataclass(frozen=True, slots=True)
class Selection:
    """The result of a failover lookup."""

    instances: list[Instance]
    datacenter: str
    """Where the instances are. If there are none, the last datacenter that was tried, in lowercase."""
    failovers: int
    """How many datacenters were tried after the origin."""
    cut_off_reason: str
    """Why a complete view might give another result. If it is set, an empty result must be reported as an error."""


class Failover:
    """Applies this node's failover policy. Case is ignored, and the default origin is this node's datacenter."""

    def __init__(self, catalog: CatalogView, configured: Sequence[str]) -> None:
        self._catalog = catalog
        self._configured = tuple(dict.fromkeys(map(str.lower, configured)))
        self._ranking = DatacenterRanking(catalog)

    def select(self, candidates: Iterable[Instance], origin: str = "") -> Steps[Selection]:
        """Choose among the instances of all datacenters, keeping their order. Critical ones never count."""
        origin = (origin or self._catalog.datacenter).lower()
        healthy: dict[str, list[Instance]] = {}
        for instance in candidates:
            if instance.status is not CheckStatus.CRITICAL:
                healthy.setdefault(instance.node.datacenter.lower(), []).append(instance)
            yield
        order = [origin] if origin in healthy else [origin, *self._alternatives(origin)]
        for failovers, datacenter in enumerate(order):
            if instances := healthy.get(datacenter):
                reason = self._first_reason(order[: failovers + 1])
                return Selection(instances, instances[0].node.datacenter, failovers, reason)
        return Selection([], order[-1], len(order) - 1, self.cut_off_reason(origin))

    def cut_off_reason(self, origin: str = "") -> str:
        """Return why an empty result cannot be trusted. A datacenter counts even if all its members are missing."""
        if not self._configured:
            return self._catalog.sync.cut_off_reason
        return self._first_reason((origin or self._catalog.datacenter, *self._configured))

    def _alternatives(self, origin: str) -> Sequence[str]:
        known = self._ranking.nearest_to(origin)
        return [name for name in self._configured if name in known] if self._configured else known

    def _first_reason(self, datacenters: Iterable[str]) -> str:
        reasons = map(self._catalog.sync.cut_off_reason_in, datacenters)
        return next(filter(None, reasons), "")
