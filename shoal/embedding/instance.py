"""The instances of a service as an embedding program sees them: listing them, and watching the list."""

from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import dataclass, field

from shoal.api.facade import Facade
from shoal.api.facade.failover import Selection, instance_watches
from shoal.api.facade.service_health import Instance as CatalogInstance
from shoal.api.facade.service_health import NodeChecks
from shoal.embedding.member import Member, convert_member
from shoal.node.arguments import (
    as_text,
    as_texts,
)
from shoal.node.runtime.scheduler import run_job
from shoal.node.view.completeness import CatalogUnavailable
from shoal.protocol.address import format_host_port, split_host_port
from shoal.protocol.catalog.check import SERF_HEALTH_ID, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.ulid import MemberId, parse_ulid


@dataclass(frozen=True, slots=True)
class Instance:
    """An instance of a service, with the member that runs it."""

    member: Member
    service: Service
    status: CheckStatus
    """The worst status of its own checks and its member's; passing if there are none."""
    # Always derived from the fields above. Pydantic would not encode properties, or fields with init=False.
    host: str = field(default="", kw_only=True)
    """The service's address, or else its member's. An IPv6 address has no brackets."""
    port: int = field(default=0, kw_only=True)
    """0 if the service has no port."""

    def __post_init__(self) -> None:
        object.__setattr__(self, "host", self.service.address or split_host_port(self.member.address)[0])
        object.__setattr__(self, "port", self.service.port)

    @property
    def address(self) -> str:
        """The address to connect to: `host:port` or `[IPv6]:port`, or the host alone if it has no port."""
        return format_host_port(self.host, self.port) if self.port else self.host


async def list_instances(
    facade: Facade, name: str, passing: bool = False, tags: Iterable[str] = (), failover: bool = False
) -> list[Instance]:
    """Return the instances of a service on live members, ordered by member name.

    Raises:
        CatalogUnavailable: the node is leaving in order to exit, or is cut off and knows no such instance.
    """
    name, wanted = as_text("the service's name", name), set(as_texts("tags", tags))
    await facade.catalog.sync.require_readable()
    members: dict[str, Member] = {}
    found = []
    for member, instance in _live_instances(facade, name):
        if passing and instance.status is not CheckStatus.PASSING:
            continue
        if wanted.issubset(instance.service.value.tags):
            members[instance.node.member_id] = member
            found.append(instance)
    reason = facade.catalog.sync.cut_off_reason
    if failover:
        selection: Selection = await run_job(facade.failover.select, found)
        found = selection.instances
        reason = selection.cut_off_reason
    if not found and reason:
        raise CatalogUnavailable(f"{reason}, so it cannot tell whether {name!r} has instances")
    return [Instance(members[one.node.member_id], one.service.value, one.status) for one in found]


def _live_instances(facade: Facade, name: str) -> Iterator[tuple[Member, CatalogInstance]]:
    for node, services in facade.catalog.instances(name):
        if node.is_external or node.is_failed:
            continue
        view = facade.members.get(MemberId(parse_ulid(node.member_id)))
        if view is None:
            continue
        member = convert_member(view)
        if not member.is_live:
            continue
        # The member's own status already tells whether it is alive.
        checks = NodeChecks(one for one in facade.catalog.checks_of(node, name) if one.check.id != SERF_HEALTH_ID)
        for stored in services:
            if stored.value.name == name:
                yield member, CatalogInstance(node, stored, checks)


class InstanceWatch(AsyncIterator[list[Instance]]):
    """An async iterator that yields a service's instances at once, and again whenever they differ.

    Nothing is buffered: a slow reader skips to the latest list, and a canceled read loses nothing.
    While the node is cut off, an empty list is withheld.
    """

    def __init__(
        self, facade: Facade, name: str, passing: bool, tags: Iterable[str] = (), failover: bool = False
    ) -> None:
        self._facade = facade
        self._name = as_text("the service's name", name)
        self._watches = instance_watches(self._name, failover)
        self._failover = failover
        self._tags = as_texts("tags", tags)
        self._passing = passing
        self._index = 0
        self._seen: list[tuple[str, str, Service, CheckStatus]] | None = None

    async def __anext__(self) -> list[Instance]:
        catalog = self._facade.catalog
        while True:
            await catalog.wait_any(self._watches, self._index)
            index = max(map(catalog.index, self._watches))  # the catalog may change during the lookup
            try:
                instances = await list_instances(self._facade, self._name, self._passing, self._tags, self._failover)
            except CatalogUnavailable:
                if not catalog.sync.is_readable:
                    raise StopAsyncIteration from None
                self._index = index
                continue
            self._index = index
            # A suspicion or a refutation changes the member's snapshot, but not where requests should go.
            seen = [(one.member.id, one.host, one.service, one.status) for one in instances]
            if seen != self._seen:
                self._seen = seen
                return instances
