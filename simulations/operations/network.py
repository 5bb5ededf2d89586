"""Routes packets between the machines' interfaces, with a random delay."""

import heapq
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count
from math import inf
from random import Random
from typing import Any

import trio

from shoal.simulations.operations.links import Links, Transport
from shoal.simulations.operations.router import Router

SUBNET = "10.0.0."
"""Other addresses are not routed, so they can stand for a VPN's."""


@dataclass(frozen=True, slots=True)
class PathQuality:
    """A one-way delay, which varies evenly by up to `jitter_s`, and the share of lost packets."""

    latency_s: float
    jitter_s: float
    loss: float


@dataclass(eq=False, slots=True)
class Interface:
    """A machine's network stack."""

    name: str
    addresses: list[str]
    """The first one has the default route."""
    is_up: bool = False
    has_sidecar: bool = False
    """Whether a proxy accepts the connections for which no process listens."""
    bound: dict[tuple[Transport, int], Any] = field(default_factory=dict)
    """The sockets, by port."""
    paths: dict[str, PathQuality] = field(default_factory=dict)
    """By destination address. Any other path has the network's latency."""
    bytes_sent: int = 0
    """Payload over both transports, without retransmissions."""
    router: Router | None = None
    """The masquerading router that hides it, if any."""

    @property
    def public_addresses(self) -> list[str]:
        """The addresses that its peers see."""
        return self.addresses if self.router is None else [self.router.address]


class Network:
    """The interfaces, and the packets in flight."""

    def __init__(self, rng: Random, latency_s: float) -> None:
        self.links = Links()
        self.interfaces: list[Interface] = []
        self.private_addresses: set[str] = set()
        """Those that a machine behind a router has ever had."""
        self.strays: Counter[tuple[str, str]] = Counter()
        """Datagrams and connection attempts to an address that is only a private one, by sender's name and address."""
        self._rng = rng
        self._latency_s = latency_s
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self._hosts = count(1)
        self._owners: dict[str, Interface] = {}
        """Where each address was last found."""
        self._sleep = trio.CancelScope()

    def new_address(self) -> str:
        """Return an address that no machine has had."""
        return f"{SUBNET}{next(self._hosts)}"

    def route(
        self, source: Interface, address: str, transport: Transport, *, is_reply: bool = False
    ) -> Interface | None:
        """Return the interface that a packet would reach now, or None if it is lost. Only replies pass a router."""
        if address in self.private_addresses and not any(address in one.public_addresses for one in self.interfaces):
            self.strays[source.name, address] += 1
        if source.router is not None and address in source.addresses:  # it never leaves the machine
            return source if source.is_up else None
        if self.links.loss and self._rng.random() < self.links.loss:
            return None
        path = source.paths.get(address)
        if path is not None and path.loss and self._rng.random() < path.loss:
            return None
        target = self._find(address) if source.is_up and address.startswith(SUBNET) else None
        if target and target.router is not None and not is_reply:
            return None
        inbound_loss = self.links.inbound_loss.get(target.name) if target and target is not source else None
        if inbound_loss and self._rng.random() < inbound_loss:
            return None
        return target if target and self.links.passes(source.name, target.name, transport) else None

    def _find(self, address: str) -> Interface | None:
        last = self._owners.get(address)
        if last is not None and last.is_up and address in last.public_addresses:
            return last
        for interface in self.interfaces:
            if interface.is_up and address in interface.public_addresses:
                self._owners[address] = interface
                return interface
        return None

    def delay_s(self, source: Interface, address: str) -> float:
        """Sample a one-way delay."""
        target = self._find(address)
        added_s = self.links.delay_s(source.name, target.name) if target else 0.0
        return self._sample_latency_s(source, address) + added_s

    def _sample_latency_s(self, source: Interface, address: str) -> float:
        if (path := source.paths.get(address)) is not None:
            return path.latency_s + self._rng.uniform(-path.jitter_s, path.jitter_s)
        return self._latency_s * self._rng.uniform(0.5, 1.5)

    def call_later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Schedule work of the network or a kernel, which goes on while a process is paused."""
        heapq.heappush(self._due, (trio.current_time() + delay_s, next(self._order), action))
        if self._sleep.deadline != self._due[0][0]:
            self._sleep.deadline = self._due[0][0]

    async def run(self) -> None:
        """Deliver packets until canceled."""
        while True:
            with trio.CancelScope(deadline=self._due[0][0] if self._due else inf) as self._sleep:
                await trio.sleep_forever()
            while self._due and self._due[0][0] <= trio.current_time():
                heapq.heappop(self._due)[2]()
