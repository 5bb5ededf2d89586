"""An in-memory catalog: satisfies `api.facade.catalog.CatalogView`."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any
from uuid import UUID

import trio

from shoal.api.facade.catalog import CatalogNode, Coordinate, Offer, TopicWatch
from shoal.api.facade.members import MemberView
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.catalog.listed import Indexed, ListedCheck
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.ulid import parse_ulid

FIRST_INDEX = 100
OWN_INDEXES, REMOTE_INDEXES = (21, 22), (31, 32)
"""Indexes of the services of n1, and of the others."""


def _folded(watch: TopicWatch) -> TopicWatch:
    return TopicWatch(watch.kind, watch.name.lower())


def place(x: float, height: float = 0.0, adjustment: float = 0.0) -> Coordinate:
    """Return a coordinate on a line."""
    return ((x, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0), 1.5, adjustment, height)


def remote_service(id: str, name: str = "", tags: tuple[str, ...] = (), port: int = 9000) -> Service:
    """Return a service of another node."""
    return Service(id, name or id, tags, port=port)


class FakeSync:
    """A catalog that has synced."""

    unreadable_reason = ""
    is_partial = False

    async def wait_readable(self) -> None:
        """Return at once."""


class FakeCatalog:
    """The members of a fake node with their services: its own, and those that a test adds to the others."""

    datacenter = "dc1"

    def __init__(self, members: Callable[[], tuple[MemberView, ...]]) -> None:
        self._members = members
        self.sync = FakeSync()
        self.local: Any
        """Set once the node's own services are there."""
        self.remote: dict[str, list[Service]] = {}
        self.remote_checks: dict[str, list[Check]] = {}
        self.coordinates: dict[str, Coordinate] = {"n1": place(0.0)}
        self.waiter_count = 0
        self._newest = FIRST_INDEX
        self._indexes: dict[TopicWatch, int] = {}
        self._news: dict[TopicWatch, trio.Event] = {}

    def touch(self, *watches: TopicWatch) -> None:
        """Raise the indexes of these answers."""
        self._newest += 1
        for watch in map(_folded, watches):
            self._indexes[watch] = self._newest
            news = self._news.pop(watch, None)
            if news is not None:
                news.set()

    def service_changed(self, name: str, node: str = "n1") -> None:
        """Raise the indexes of the answers that show a service of a node; with "" those of the node's own checks."""
        names = {name} if name else {service.name for service in self._services(node)}
        touched = [TopicWatch("services"), TopicWatch("node", node), TopicWatch("checks")]
        for one in names:
            touched += [TopicWatch("service", one), TopicWatch("checks", one)]
        self.touch(*touched)

    def add_remote(self, node: str, service: Service, *checks: Check) -> None:
        """Add a service with its checks to another node."""
        self.remote.setdefault(node, []).append(service)
        self.remote_checks.setdefault(node, []).extend(checks)
        self.service_changed(service.name, node)

    def datacenters(self) -> tuple[str, ...]:
        """Return this node's, then the others by name."""
        others = {member.datacenter for member in self._members()} - {self.datacenter}
        return (self.datacenter, *sorted(others))

    def nodes(self) -> Iterator[CatalogNode]:
        """Return all that have not left."""
        return (self._node(member) for member in self._members() if member.status is not Status.LEFT)

    def _node(self, member: MemberView) -> CatalogNode:
        return CatalogNode(
            id=str(UUID(bytes=parse_ulid(member.id))),
            member_id=member.id,
            name=member.name,
            address=member.address,
            datacenter=member.datacenter,
            meta=member.tags,
            is_failed=member.status is Status.FAILED,
            coordinate=self.coordinates.get(member.name),
            create_index=11,
            modify_index=12,
        )

    def node(self, name: str) -> CatalogNode | None:
        """Find one."""
        nodes = list(self.nodes())
        exact = next((node for node in nodes if name in (node.name, node.member_id)), None)
        return exact or next((node for node in nodes if node.name.lower() == name.lower()), None)

    def services(self) -> Iterator[Sequence[Indexed[Service]]]:
        """Yield those of each node."""
        return map(self.services_of, self.nodes())

    def services_of(self, node: CatalogNode) -> Sequence[Indexed[Service]]:
        """Return a node's."""
        indexes = OWN_INDEXES if node.name == "n1" else REMOTE_INDEXES
        return [Indexed(service, *indexes) for service in self._services(node.name)]

    def _services(self, node: str) -> Sequence[Service]:
        held = self.local.services().values() if node == "n1" else self.remote.get(node, [])
        return sorted(held, key=lambda service: service.id)

    def instances(self, service: str) -> Iterator[Offer]:
        """Yield all of one name, by node."""
        for node in self.nodes():
            if held := [one for one in self.services_of(node) if one.value.name.lower() == service.lower()]:
                yield node, held

    def checks_of(self, node: CatalogNode) -> Sequence[ListedCheck]:
        """Return a node's."""
        status = CheckStatus.CRITICAL if node.is_failed else CheckStatus.PASSING
        output = "Agent not live or unreachable" if node.is_failed else "Agent alive and reachable"
        serf = Check("serfHealth", "Serf Health Status", status, output=output)
        own = self.local.checks() if node.name == "n1" else {}
        services = {service.id: service for service in self._services(node.name)}
        held = [*(listed.check for listed in own.values()), *self.remote_checks.get(node.name, [])]
        checks = [ListedCheck(check, node.name, services.get(check.service_id), 23, 24) for check in held]
        return sorted([ListedCheck(serf, node.name, None, 11, 13), *checks], key=lambda one: one.check.id.lower())

    @property
    def newest(self) -> int:
        """Return when anything changed last."""
        return self._newest

    def index(self, watch: TopicWatch) -> int:
        """Return when it changed last."""
        return self._indexes.get(_folded(watch), FIRST_INDEX)

    async def wait(self, watch: TopicWatch, index: int) -> None:
        """Wait until it changes."""
        self.waiter_count += 1
        try:
            while self.index(watch) <= index:
                await self._news.setdefault(_folded(watch), trio.Event()).wait()
        finally:
            self.waiter_count -= 1

    def leader(self, datacenter: str) -> str:
        """Name the first alive member."""
        return next(iter(self._alive(datacenter)), "")

    def has_leader(self) -> bool:
        """Return whether any is alive."""
        return any(self._alive(datacenter) for datacenter in self.datacenters())

    def alive_addresses(self, datacenter: str) -> Sequence[str]:
        """Return all."""
        return sorted(self._alive(datacenter))

    def _alive(self, datacenter: str) -> list[str]:
        alive = (one for one in self._members() if one.status in (Status.ALIVE, Status.SUSPECT))
        return [str(one.address) for one in alive if one.datacenter == datacenter]
