"""Routes packets between the machines' interfaces, with a random delay."""

import heapq
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count
from math import inf
from random import Random
from typing import Any

import trio

from shoal.simulations.operations.links import Links, Transport

SUBNET = "10.0.0."
"""Other addresses are not routed, so they can stand for a VPN's."""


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


class Network:
    """The interfaces, and the packets in flight."""

    def __init__(self, rng: Random, latency_s: float) -> None:
        self.links = Links()
        self.interfaces: list[Interface] = []
        self._rng = rng
        self._latency_s = latency_s
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self._hosts = count(1)
        self._sleep = trio.CancelScope()

    def new_address(self) -> str:
        """Return an address that no machine has had."""
        return f"{SUBNET}{next(self._hosts)}"

    def route(self, source: Interface, address: str, transport: Transport) -> Interface | None:
        """Return the interface that a packet would reach now, or None if it would be lost."""
        if self.links.loss and self._rng.random() < self.links.loss:
            return None
        if source.is_up and address.startswith(SUBNET):
            for target in self.interfaces:
                if target.is_up and address in target.addresses:
                    return target if self.links.passes(source.name, target.name, transport) else None
        return None

    def delay_s(self) -> float:
        """Sample a one-way delay."""
        return self._latency_s * self._rng.uniform(0.5, 1.5)

    def call_later(self, delay_s: float, action: Callable[[], None]) -> None:
        """Schedule work of the network or a kernel, which goes on while a process is paused."""
        heapq.heappush(self._due, (trio.current_time() + delay_s, next(self._order), action))
        self._sleep.deadline = self._due[0][0]

    async def run(self) -> None:
        """Deliver packets until canceled."""
        while True:
            with trio.CancelScope(deadline=self._due[0][0] if self._due else inf) as self._sleep:
                await trio.sleep_forever()
            while self._due and self._due[0][0] <= trio.current_time():
                heapq.heappop(self._due)[2]()
