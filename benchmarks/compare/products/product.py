"""A product that makes clusters: where its program is, how a node is started, and how its lines are read."""

import signal
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from shoal.benchmarks.compare.events import Observation
from shoal.simulations.machine import ROOT

PEERS = ROOT / ".peers"
"""Where `make peers` puts them."""


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """What one node is started with."""

    number: int
    """From 1; the others join through the first."""
    port: int
    """UDP and TCP, on 127.0.0.1."""
    side_port: int
    """TCP, for HTTP or RPC where the product has it."""
    seed_port: int
    """The first node's."""
    directory: Path
    """Of the cluster; each node keeps its own files under its name, over a restart too."""
    key: bytes
    """32 bytes for all of the cluster; empty: nothing is encrypted."""

    @property
    def name(self) -> str:
        """The node's name."""
        return f"n{self.number}"

    @property
    def address(self) -> str:
        """Where it listens for the others."""
        return f"127.0.0.1:{self.port}"

    @property
    def seeds(self) -> list[str]:
        """The addresses that it joins through."""
        return [] if self.number == 1 else [f"127.0.0.1:{self.seed_port}"]


class Product(ABC):
    """Always the defaults of its LAN profile, encrypted, the events in its log."""

    name: ClassVar[str]
    leave_signal: ClassVar[signal.Signals] = signal.SIGINT
    """Upon which a node leaves gracefully."""
    may_be_plain: ClassVar[bool] = True
    """Whether it runs without encryption too."""

    @abstractmethod
    def why_not(self) -> str:
        """Return in one sentence how to get it; empty if it is installed."""

    @abstractmethod
    def version(self) -> str:
        """Return the version that is installed."""

    def prepare(self, directory: Path, key: bytes) -> None:  # noqa: B027 - most need nothing
        """Write what all nodes of a cluster need."""

    @abstractmethod
    def command(self, node: NodeSpec) -> list[str]:
        """Return the command line of a node."""

    def environ(self) -> dict[str, str]:
        """Return the variables its program needs beside the usual ones."""
        return {}

    @abstractmethod
    def parse(self, line: str) -> Observation | None:
        """Return the observation of another node in a line of a node's output; None if there is none."""

    def with_api(self) -> "Product":
        """Return the product configured so that every node serves its client API."""
        return self

    def has_http(self, number: int) -> bool:
        """Return whether the node of this number serves HTTP."""
        return False
