"""What counts for a service although the catalog lacks it.

A service without instances may be retired or down, and the catalog looks the same in both cases. It is down if it was
lost (`node.services.losses`), if an operator expects it, or if the journal remembers an instance on a member that
failed before this node started.
"""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import Final, NamedTuple

import msgspec

from shoal.node.runtime.scheduler import Steps
from shoal.node.services.catalog import Catalog
from shoal.node.view.completeness import Completeness
from shoal.node.view.datacenters import datacenter_of
from shoal.node.view.member_list import MemberList
from shoal.protocol.catalog.check import NODE_MAINTENANCE_ID
from shoal.protocol.catalog.dns import AGENT_SERVICE
from shoal.protocol.catalog.expectation import Where
from shoal.protocol.catalog.loss import Loss
from shoal.protocol.status import Status
from shoal.protocol.swim.members.entry import ListEntry

MAINTENANCE_DOWNTIME_S: Final = 3_600.0
"""How long a member in maintenance may be down. One that never returns from its reboot must not go unnoticed."""

EarlierServices = Callable[[], Mapping[str, Sequence[str]]]
"""Returns `Journal.earlier_services`."""


class Remembered(NamedTuple):
    """An instance that only the journal has, because its member failed before this node started."""

    node: str
    datacenter: str
    is_in_maintenance: bool
    is_unconfirmed: bool


class Absent(msgspec.Struct):
    """What the catalog lacks of one service."""

    remembered: list[Remembered] = msgspec.field(default_factory=list)
    losses: list[Loss] = msgspec.field(default_factory=list)
    """Without those that maintenance or an expectation excuses."""
    lost_tags: set[str] = msgspec.field(default_factory=set)
    """The required tags of all its losses, even excused ones."""


class Absences:
    """Reads what is absent of all services at once. In a healthy cluster that is next to nothing."""

    def __init__(
        self,
        catalog: Catalog,
        members: MemberList,
        completeness: Completeness,
        earlier_services: EarlierServices,
        clock: Callable[[], float],
    ) -> None:
        self._catalog = catalog
        self._members = members
        self._completeness = completeness
        self._earlier_services = earlier_services
        self._clock = clock

    @property
    def depend_on_members(self) -> bool:
        """Whether the result of `read` can change with a member's status, or with time alone."""
        return bool(self._catalog.losses or self._earlier_services())

    def read(self) -> Steps[dict[str, Absent]]:
        """Return what is absent, by service. Every service that is expected somewhere has an item."""
        absent: defaultdict[str, Absent] = defaultdict(Absent)
        for expectation in self._catalog.expectations.current():
            if expectation.where is not Where.NEVER:
                absent[expectation.service] = Absent()
        for node, services in list(self._earlier_services().items()):
            if (remembered := self._remember(node)) is not None:
                for service in services:
                    if service != AGENT_SERVICE:
                        absent[service.lower()].remembered.append(remembered)
            yield
        for losses in self._catalog.losses.pending():
            for loss in losses:
                absent[loss.service].lost_tags.update(loss.required_tags)
                if not self._is_excused(loss):
                    absent[loss.service].losses.append(loss)
            yield
        return dict(absent)

    def _is_excused(self, loss: Loss) -> bool:
        catalog = self._catalog
        if loss.owner in catalog.listings.names and NODE_MAINTENANCE_ID in catalog.of(loss.owner).checks:
            return True
        return self._is_down_for_maintenance(self._members.get(loss.owner)) or catalog.expectations.excuses(loss)

    def _remember(self, node: str) -> Remembered | None:
        """Return how a node's earlier instances count, or None if they do not."""
        found = self._members.find(node)
        entry = None if found is None else self._members.get(found.id)
        if entry is None or entry.serf_status is not Status.FAILED or entry.member.record.is_ephemeral:
            return None
        member = entry.member
        is_in_catalog = member.id in self._catalog.listings.names and self._catalog.of(member.id).services
        if is_in_catalog:
            return None
        is_unconfirmed = self._completeness.is_unconfirmed(member.id)
        return Remembered(node, datacenter_of(member).lower(), self._is_down_for_maintenance(entry), is_unconfirmed)

    def _is_down_for_maintenance(self, entry: ListEntry | None) -> bool:
        """If this node did not see the failure, the maintenance may have ended before. It then counts for an hour."""
        if entry is None or entry.serf_status is not Status.FAILED or not entry.member.record.is_in_maintenance:
            return False
        return entry.has_verdict or self._clock() - entry.member.gone_at < MAINTENANCE_DOWNTIME_S
