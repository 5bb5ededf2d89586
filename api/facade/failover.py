"""Chooses the datacenter that serves a failover lookup.

The result is that of a catch-all prepared query in Consul: the healthy instances of the first datacenter that has any.
The lookup's origin comes first. The others follow by distance, or as `failover_datacenters` lists them.

There are two exceptions. A datacenter that is dark, or that this node cannot reach, is chosen only if no other has an
instance. And no other datacenter is chosen while this node cannot tell whether the origin has one: clients that write
to a standby while its primary is up do more harm than an error.
"""

from collections.abc import Container, Iterable, Sequence
from typing import Final

import msgspec

from shoal.api.facade.catalog import CatalogView
from shoal.api.facade.datacenter_ranking import RANKING_WATCHES, DatacenterRanking
from shoal.api.facade.service_health import Instance
from shoal.node.node import Node
from shoal.node.runtime.scheduler import Steps
from shoal.node.view.datacenters import datacenter_of
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.read_policy import ReadState
from shoal.protocol.datacenter_names import distinct_datacenters
from shoal.protocol.status import Status
from shoal.protocol.swim.peer_table import SILENT

FAILOVER_WATCHES: Final = RANKING_WATCHES
"""What a selection depends on besides the service, unless it `is_local`."""


class Selection(msgspec.Struct, frozen=True):
    """The result of a lookup."""

    instances: list[Instance]
    datacenter: str
    """Where the instances are, or empty for anywhere. If there are none, the last one that was tried, in lowercase."""
    failovers: int
    """How many datacenters were tried after the origin."""
    state: ReadState
    """What this node knew of the datacenters that the result depends on."""
    is_local: bool = False
    """Whether a failover lookup began and ended in this node's datacenter."""


class Choice(msgspec.Struct, frozen=True):
    """The datacenter that serves a lookup. The other fields are those of `Selection`."""

    datacenter: str
    """In lowercase. If none may serve the lookup, the last one that was tried."""
    is_found: bool
    failovers: int
    state: ReadState
    is_local: bool = False


class Failover:
    """Applies this node's failover policy. Case is ignored, and the default origin is this node's datacenter."""

    def __init__(self, node: Node, catalog: CatalogView) -> None:
        self._node = node
        self._catalog = catalog
        self.configured = tuple(dict.fromkeys(map(str.lower, node.config.failover_datacenters)))
        """The only datacenters to try after the origin, or empty for all."""
        self.ranking = DatacenterRanking(catalog, node.datacenter_links)

    def datacenters(self) -> list[str]:
        """Return all datacenters, nearest first. Those that this run has yet to hear from come last."""
        listed = self.ranking.datacenters()
        missing = filter(None, map(self._node.member_list.known, self._catalog.completeness.missing()))
        return distinct_datacenters(map(datacenter_of, missing), preferred=listed)

    def select(self, candidates: Iterable[Instance], origin: str = "") -> Steps[Selection]:
        """Choose among the instances of all datacenters, keeping their order. Critical ones never count."""
        healthy: dict[str, list[Instance]] = {}
        for instance in candidates:
            if instance.status is not CheckStatus.CRITICAL:
                healthy.setdefault(instance.node.datacenter.lower(), []).append(instance)
            yield
        choice = self.choose(healthy, origin)
        if not choice.is_found:
            return Selection([], choice.datacenter, choice.failovers, choice.state)
        instances = healthy[choice.datacenter]
        return Selection(instances, instances[0].node.datacenter, choice.failovers, choice.state, choice.is_local)

    def choose(self, healthy: Container[str], origin: str = "") -> Choice:
        """Choose among the lowercase datacenters that have an instance that is not critical."""
        origin = (origin or self._catalog.datacenter).lower()
        is_usable = self._node.datacenter_links.is_usable
        if origin in healthy and is_usable(origin):
            return self._last_of([origin])

        order = [origin, *self._alternatives(origin)]
        offering = [name for name in order if name in healthy]
        if not offering:
            return Choice(order[-1], is_found=False, failovers=len(order) - 1, state=self.state(origin))
        chosen = next(filter(is_usable, offering), offering[0])

        # A node that reaches no standby either may be the one that is cut off, so its verdicts prove nothing.
        completeness = self._catalog.completeness
        is_origin_unknown = origin not in healthy and completeness.is_partial_in(origin)
        if is_origin_unknown and not (is_usable(chosen) and self._has_verdicts(origin)):
            return Choice(origin, is_found=False, failovers=0, state=completeness.state(origin))
        return self._last_of(order[: order.index(chosen) + 1])

    def _last_of(self, tried: list[str]) -> Choice:
        is_local = tried == [self._catalog.datacenter.lower()]
        state = self._catalog.completeness.state(*tried)
        return Choice(tried[-1], is_found=True, failovers=len(tried) - 1, state=state, is_local=is_local)

    def _has_verdicts(self, datacenter: str) -> bool:
        """Return whether a datacenter is in doubt only because many of its members have been declared failed."""
        membership = self._node.membership
        if membership.facts.is_full:
            return False
        has_failed = False
        for id in self._catalog.completeness.missing():
            known = self._node.member_list.known(id)
            if known is not None and datacenter_of(known).lower() != datacenter:
                continue
            listed = membership.get(id)
            # A verdict of an earlier run that is too old to be shown says nothing about the datacenter today.
            was_shown = known is not None or membership.forgotten(id) is not None
            is_unlisted = listed is None and was_shown and self._node.engine.context.peers.state(id) is SILENT
            if not is_unlisted and (listed is None or listed.serf_status is not Status.FAILED):
                return False
            has_failed = True
        return has_failed

    def state(self, origin: str = "") -> ReadState:
        """Return what this node knows of the datacenters to try. One counts even if all its members are missing."""
        if not self.configured:
            return self._catalog.completeness.state()
        return self._catalog.completeness.state(origin or self._catalog.datacenter, *self.configured)

    def _alternatives(self, origin: str) -> Sequence[str]:
        known = self.ranking.nearest_to(origin)
        return [name for name in self.configured if name in known] if self.configured else known
