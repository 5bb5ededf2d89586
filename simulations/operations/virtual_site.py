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
from shoal.simulations.operations.view import WOULD_WAIT, Lookup, View, host_of, read_view

T = TypeVar("T")

INSTANT_S = 1e-9
"""Virtual time passes only when every task is blocked, so a read that takes this long is waiting for something."""
DNS_HEADER_SIZE = 12


class VirtualSite:
    """A `Site` whose views are exact snapshots."""

    def __init__(self, cluster: Cluster) -> None:
        self.links = cluster.links
        self._cluster = cluster
        self._latest: dict[str, tuple[object, View]] = {}

    def create(self) -> Machine:
        return self._cluster.create()

    def apply_links(self) -> None:
        """Do nothing: the network consults the links for each packet."""

    async def observe(self, names: Sequence[str], services: Sequence[str], *, is_thorough: bool) -> dict[str, View]:
        await trio.sleep(INSTANT_S)  # past the timers that are due now
        await trio.testing.wait_all_tasks_blocked()
        running = [name for name in names if self._cluster[name].is_running]
        for name in running:
            machine = self._cluster[name]
            fingerprint = await _fingerprint(machine, services)
            if is_thorough or name not in self._latest or self._latest[name][0] != fingerprint:
                self._latest[name] = (fingerprint, await _read(machine, services))
        return {name: self._latest[name][1] for name in running}


async def _fingerprint(machine: Machine, services: Sequence[str]) -> object:
    """Return a value that changes with the view. HTTP is too slow to ask at every observation."""
    node, facade = machine.node, machine.node.facade
    return (
        machine.host,
        [(await machine.resolve(f"{service}.service.consul"))[:DNS_HEADER_SIZE] for service in services],
        [(member.id, member.name, member.status, member.address) for member in facade.members.all()],
        (node.is_partial, node.is_isolated, facade.catalog.missing(), facade.health().ok),
    )


async def _read(machine: Machine, services: Sequence[str]) -> View:
    reader, node = _Reader(machine), machine.node
    view = await read_view(reader, services)
    for service in services:
        view.lookups[service]["embedding"] = await _unless_waiting(reader.instances(service), None)
    view.live_hosts["ring"] = sorted(host_of(member.address) for member in Ring(node).members())
    view.doubts["embedding"] = node.is_partial
    return view


class _Reader:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine

    async def http(self, target: str) -> HttpReply:
        return await _unless_waiting(self._machine.http(target), WOULD_WAIT)

    async def consul(self, target: str) -> HttpReply:
        return await _unless_waiting(self._machine.consul(target), WOULD_WAIT)

    async def dig(self, name: str) -> DnsReply:
        return await self._machine.dig(name)

    async def instances(self, service: str) -> Lookup:
        with suppress(TimeoutError):
            return frozenset(one.host for one in await self._machine.node.instances(service, passing=True))
        return None


async def _unless_waiting(read: Awaitable[T], otherwise: T) -> T:
    with trio.move_on_after(INSTANT_S):
        return await read
    return otherwise
