"""Blocking queries for a service's passing instances, and the time at which all of them have seen a change."""

import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from threading import Event, Lock

import msgspec

from shoal.benchmarks.discovery.agents import Agent, Api
from shoal.simulations.processes.agent_process import ExpectationFailed

SEEN_MAX_S = 180.0
RETRY_S = 0.1

Listing = frozenset[tuple[str, str]]
"""The node name and ID of each instance."""


class _Node(msgspec.Struct, rename="pascal"):
    node: str


class _Service(msgspec.Struct, rename="upper"):
    id: str


class _Entry(msgspec.Struct, rename="pascal"):
    node: _Node
    service: _Service


_DECODER = msgspec.json.Decoder(list[_Entry])


def listing_path(service: str) -> str:
    """Return the request for a service's passing instances."""
    return f"/v1/health/service/{service}?passing"


def parse_listing(body: bytes) -> Listing:
    """Decode only the names in a response, which leaves the CPU to the agents."""
    return frozenset((entry.node.node, entry.service.id) for entry in _DECODER.decode(body))


@dataclass(slots=True)
class Expectation:
    """A condition that every watcher's latest list must meet at the same time."""

    is_right: Callable[[Listing], bool]
    began_at: float = field(default_factory=time.monotonic)
    met_at: float = 0.0
    met: Event = field(default_factory=Event)

    def wait(self) -> float:
        """Return the seconds from its creation until it was met, or raise `ExpectationFailed`."""
        if not self.met.wait(SEEN_MAX_S):
            raise ExpectationFailed(f"a watcher still has the wrong list after {SEEN_MAX_S:g} s")
        return self.met_at - self.began_at


class Watchers:
    """The latest list of each watching agent. Thread-safe."""

    def __init__(self, agents: Sequence[Agent]) -> None:
        self.agents = agents
        self.stopped = Event()
        self._listings: dict[str, Listing] = {agent.name: frozenset() for agent in agents}
        self._pending: list[Expectation] = []
        self._lock = Lock()

    def watch(self, agent: Agent, service: str) -> None:
        """Repeat a blocking query until `stopped` is set."""
        index = 0
        with closing(Api(agent.port, agent.enter)) as api:
            while not self.stopped.is_set():
                reply = api.request("GET", f"{listing_path(service)}&index={index}&wait=60s")
                if reply.status == 200:
                    index = reply.index
                    self.record(agent.name, parse_listing(reply.body))
                else:
                    self.stopped.wait(RETRY_S)

    def record(self, name: str, listing: Listing) -> None:
        """Replace an agent's list."""
        with self._lock:
            self._listings[name] = listing
            self._check()

    def expect(self, is_right: Callable[[Listing], bool]) -> Expectation:
        """Start the clock. Call this just before making the change."""
        expectation = Expectation(is_right)
        with self._lock:
            self._pending.append(expectation)
            self._check()
        return expectation

    def _check(self) -> None:
        for expectation in self._pending:
            if all(map(expectation.is_right, self._listings.values())):
                expectation.met_at = time.monotonic()
                expectation.met.set()
        self._pending = [one for one in self._pending if not one.met.is_set()]
