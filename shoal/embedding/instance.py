"""The instances of a service as an embedding program sees them: listing them, and watching the list."""

from collections.abc import AsyncIterator, Iterable
from dataclasses import dataclass, field
from functools import partial

import trio

from shoal.api.facade import Facade
from shoal.api.facade.catalog import CatalogNode
from shoal.api.facade.lookup import Lookup, as_registered, classify, find
from shoal.api.facade.service_health import HealthFilter
from shoal.api.facade.service_health import Instance as CatalogInstance
from shoal.embedding.member import Member, convert_member, describe_external
from shoal.node.arguments import (
    as_text,
    as_texts,
)
from shoal.node.runtime.scheduler import Steps, gather, run_job
from shoal.node.view.completeness import CatalogUnavailable
from shoal.protocol.address import format_host_port
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.read_policy import Api, decide
from shoal.protocol.catalog.service import Service
from shoal.protocol.ulid import MemberId, parse_ulid


@dataclass(frozen=True, slots=True)
class Instance:
    """An instance of a service, with the member that runs it."""

    member: Member
    """For an external node, a stand-in that is always alive, and has the node's name, address and metadata."""
    service: Service
    status: CheckStatus
    """The worst status of its own checks and its member's; passing if there are none."""
    # Always derived from the fields above. Pydantic would not encode properties, or fields with init=False.
    host: str = field(default="", kw_only=True)
    """The service's address, or else its member's. An IPv6 address has no brackets."""
    port: int = field(default=0, kw_only=True)
    """0 if the service has no port."""
    is_external: bool = field(default=False, kw_only=True)
    """Whether it is on an external node, which is not a member and cannot receive messages."""

    def __post_init__(self) -> None:
        member_host = self.member.address.rpartition(":")[0].strip("[]")
        object.__setattr__(self, "host", self.service.address or member_host)
        object.__setattr__(self, "port", self.service.port)

    @property
    def address(self) -> str:
        """The address to connect to: `host:port` or `[IPv6]:port`, or the host alone if it has no port."""
        return format_host_port(self.host, self.port) if self.port else self.host


async def list_instances(
    facade: Facade, name: str, passing: bool = False, tags: Iterable[str] = (), failover: bool = False
) -> list[Instance]:
    """Return the instances of a service on live members and external nodes, ordered by the node's name.

    Raises:
        CatalogUnavailable: the node is leaving in order to exit, or is cut off and hears from no such instance.
    """
    return await look_up(facade, read_lookup(name, passing, tags, failover))


def read_lookup(name: str, passing: bool, tags: Iterable[str], failover: bool) -> Lookup:
    """Validate the arguments of `instances` and `watch_service`."""
    service = as_text("the service's name", name)
    health = HealthFilter.for_listing(only_passing=passing)
    return Lookup(service, frozenset(as_texts("tags", tags)), health, fails_over=failover)


async def look_up(facade: Facade, lookup: Lookup) -> list[Instance]:
    """Like `list_instances`, for any lookup."""
    completeness = facade.catalog.completeness
    await completeness.require_readable()
    instances: list[Instance]
    try:
        instances = await run_job(partial(_find, facade), lookup)
    except CatalogUnavailable:
        with trio.move_on_after(completeness.lookup_wait_s):
            await completeness.wait_for_returned_peers()
        await completeness.require_readable()
        instances = await run_job(partial(_find, facade), lookup)
    return instances


def _find(facade: Facade, lookup: Lookup) -> Steps[list[Instance]]:
    selection = yield from find(facade, lookup)
    members: dict[str, Member | None] = {}
    instances = []
    for one in (yield from _on_live_nodes(lookup, selection.instances)):
        node = one.node
        if node.member_id not in members:
            members[node.member_id] = _live_member(facade, node)
        if (member := members[node.member_id]) is not None:
            instances.append(Instance(member, one.service.value, one.status, is_external=node.is_external))
        yield
    result = yield from classify(facade, lookup, partial(_on_live_nodes, lookup), is_empty=not instances)
    if reason := decide(Api.NATIVE, result, selection.state).error:
        raise CatalogUnavailable(f"{reason}, so it cannot tell whether {lookup.service!r} has instances")
    return instances


def _on_live_nodes(lookup: Lookup, instances: list[CatalogInstance]) -> Steps[list[CatalogInstance]]:
    live = yield from gather(instances, lambda one: not one.node.is_failed)
    return (yield from as_registered(lookup, live))


def _live_member(facade: Facade, node: CatalogNode) -> Member | None:
    if node.is_external:
        return describe_external(node, facade.config.region)
    view = facade.members.get(MemberId(parse_ulid(node.member_id)))
    member = None if view is None else convert_member(view)
    return member if member is not None and member.is_live else None


class InstanceWatch(AsyncIterator[list[Instance]]):
    """An async iterator that yields a service's instances at once, and again whenever they differ.

    Nothing is buffered: a slow reader skips to the latest list, and a canceled read loses nothing.
    While the node is cut off, an empty list is withheld, and so is one that is shrinking toward it.
    """

    def __init__(self, facade: Facade, lookup: Lookup) -> None:
        self._facade = facade
        self._lookup = lookup
        self._watches = self._lookup.watches
        self._index = 0
        self._seen: list[tuple[str, str, Service, CheckStatus]] | None = None

    async def __anext__(self) -> list[Instance]:
        catalog = self._facade.catalog
        instances: list[Instance]
        while True:
            await catalog.wait_any(self._watches, self._index)
            index = max(map(catalog.index, self._watches))  # the catalog may change during the lookup
            try:
                await catalog.completeness.require_readable()
                # Not `look_up`, whose wait for a peer's facts would hold back a change that arrives meanwhile.
                instances = await run_job(partial(_find, self._facade), self._lookup)
            except CatalogUnavailable:
                if not catalog.completeness.is_readable:
                    raise StopAsyncIteration from None
                self._index = index
                continue
            self._index = index
            # A suspicion or a refutation changes the member's snapshot, but not where requests should go.
            seen = [(one.member.id, one.host, one.service, one.status) for one in instances]
            if seen != self._seen:
                self._seen = seen
                return instances
