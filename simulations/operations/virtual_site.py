"""Lets a history run on the simulated cluster, and adds embedding and the ring to each view."""

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from typing import TypeVar

import trio
import trio.testing

from shoal.embedding.ring import Ring
from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.front_ends import DnsReply, HttpReply
from shoal.simulations.operations.machine import SHARED_SERVICE, Machine, own_service
from shoal.simulations.operations.view import WOULD_WAIT, Lookup, View, host_of, look_up, read_view

T = TypeVar("T")

INSTANT_S = 1e-9
"""Virtual time passes only when every task is blocked, so a read that takes this long is waiting for something."""
DNS_HEADER_SIZE = 12


class VirtualSite:
    """A `Site` whose views are exact snapshots."""

    def __init__(self, cluster: Cluster) -> None:
        self.links = cluster.links
        self._cluster = cluster
        self._readers: dict[str, _Reader] = {}

    def create(self) -> Machine:
        return self._cluster.create()

    def apply_links(self) -> None:
        """Do nothing: the network consults the links for each packet."""

    async def observe(self, names: Sequence[str], services: Sequence[str], *, is_thorough: bool) -> dict[str, View]:
        await trio.sleep(INSTANT_S)  # past the timers that are due now
        await trio.testing.wait_all_tasks_blocked()
        views = {}
        for machine in self._cluster.running:
            if (name := machine.name) in names:
                if is_thorough or name not in self._readers or self._readers[name].node is not machine.node:
                    self._readers[name] = _Reader(machine)
                views[name] = await self._readers[name].read(services)
        return views


class _Reader:
    """Reads one process. HTTP takes most of the time, so it is asked again only if DNS or a member has changed."""

    def __init__(self, machine: Machine) -> None:
        self.node = machine.node
        self._machine = machine
        self._version: object = None
        self._view: tuple[object, View] | None = None
        self._lookups: dict[str, tuple[object, dict[str, Lookup]]] = {}

    async def read(self, services: Sequence[str]) -> View:
        node, facade = self.node, self.node.facade
        state = (node.is_partial, node.is_isolated, facade.health().ok)
        missing = facade.catalog.missing()
        version = (state, missing, facade.generation, facade.catalog.newest, services)
        if self._view is not None and version == self._version:
            return self._view[1]
        self._version = version
        members = [(one.name, one.id, one.status, one.serf_status, one.address) for one in facade.members.all()]
        lookups = {}
        for service in services:
            owners = [one for one in members if service in (SHARED_SERVICE, own_service(one[0]))]
            lookups[service] = await self._look_up(service, (state, [one[3:] for one in owners]))
        key = (state, missing, members, lookups)
        if self._view is None or self._view[0] != key:
            view = await read_view(self, lookups)
            view.live_hosts["ring"] = sorted(host_of(member.address) for member in Ring(node).members())
            view.doubts["embedding"] = node.is_partial
            self._view = (key, view)
        return self._view[1]

    async def _look_up(self, service: str, inputs: object) -> dict[str, Lookup]:
        key = (inputs, (await self._machine.resolve(f"{service}.service.consul"))[:DNS_HEADER_SIZE])
        if service not in self._lookups or self._lookups[service][0] != key:
            embedded = await _unless_waiting(self._instances(service), None)
            self._lookups[service] = (key, await look_up(self, service) | {"embedding": embedded})
        return self._lookups[service][1]

    async def http(self, target: str) -> HttpReply:
        return await _unless_waiting(self._machine.http(target), WOULD_WAIT)

    async def consul(self, target: str) -> HttpReply:
        return await _unless_waiting(self._machine.consul(target), WOULD_WAIT)

    async def dig(self, name: str) -> DnsReply:
        return await self._machine.dig(name)

    async def _instances(self, service: str) -> Lookup:
        with suppress(TimeoutError):
            return frozenset(one.host for one in await self._machine.node.instances(service, passing=True))
        return None


async def _unless_waiting(read: Awaitable[T], otherwise: T) -> T:
    with trio.move_on_after(INSTANT_S):
        return await read
    return otherwise
