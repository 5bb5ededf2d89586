"""Lets a history run on the simulated cluster, and adds embedding and the ring to each view."""

from collections.abc import Awaitable, Sequence
from contextlib import suppress
from typing import TypeVar

import trio
import trio.testing

from shoal.embedding.ring import Ring
from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.front_ends import DnsReply, HttpReply
from shoal.simulations.operations.machine import Machine
from shoal.simulations.operations.view import WOULD_WAIT, Lookup, View, host_of, listed_members, look_up, read_view

T = TypeVar("T")

INSTANT_S = 1e-9
"""Virtual time passes only when every task is blocked, so a read that takes this long is waiting for something."""
DNS_HEADER_SIZE = 12
CLOCK_OFFSETS_S = (0, 90, -90, 3_600, -3_600, 7, -7, 86_400)
"""How far each machine's wall clock is ahead in a history with `skewed`."""


class VirtualSite:
    """A `Site` whose views are exact snapshots."""

    def __init__(self, cluster: Cluster, *, is_skewed: bool = False) -> None:
        self.links = cluster.links
        self._is_skewed = is_skewed
        self._cluster = cluster
        self._readers: dict[str, _Reader] = {}

    def create(self) -> Machine:
        machine = self._cluster.create()
        if self._is_skewed:
            machine.clock_offset_s = CLOCK_OFFSETS_S[len(self._cluster.machines) - 1]
        return machine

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
    """Reads one process.

    HTTP takes most of the time. So each sample asks DNS, the embedded node, /readyz and the native member list, and
    asks the other routes only if one of those responses has changed. A thorough sample asks everything.
    """

    def __init__(self, machine: Machine) -> None:
        self.node = machine.node
        self._machine = machine
        self._view: tuple[object, View] | None = None
        self._lookups: dict[str, tuple[object, dict[str, Lookup]]] = {}

    async def read(self, services: Sequence[str]) -> View:
        node = self.node
        native = (await self.http("/v1/cluster/members")).json()
        members = listed_members(native)
        flags = [native.get(name) for name in ("partial", "isolated", "missing")]
        readiness = (await self.http("/readyz")).status
        found_by_id = filter(None, map(node.member, members))
        statuses = {
            "Node.members()": sorted(f"{one.address.host}={one.status.value}" for one in node.members()),
            "Node.member()": sorted(f"{one.address.host}={one.status.value}" for one in found_by_id),
        }
        ring = sorted(host_of(member.address) for member in Ring(node).members())
        lookups = {service: await self._look_up(service) for service in services}
        key = (members, flags, readiness, statuses, ring, node.is_partial, lookups)
        if self._view is None or self._view[0] != key:
            view = await read_view(self, lookups)
            view.statuses.update(statuses)
            view.live_hosts["ring"] = ring
            view.doubts["embedding"] = node.is_partial
            self._view = (key, view)
        return self._view[1]

    async def _look_up(self, service: str) -> dict[str, Lookup]:
        # The header has the response code and the number of records, and is much cheaper to compare than they are.
        header = (await self._machine.resolve(f"{service}.service.consul"))[:DNS_HEADER_SIZE]
        embedded = await _unless_waiting(self._instances(service), None)
        if service not in self._lookups or self._lookups[service][0] != (header, embedded):
            self._lookups[service] = ((header, embedded), await look_up(self, service) | {"embedding": embedded})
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
