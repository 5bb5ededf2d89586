"""The interface of a product under comparison: how to find it, start a node and parse its log."""

import signal
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import ClassVar

from shoal.benchmarks.compare.events import Observation
from shoal.simulations.machine import ROOT

PEERS = ROOT / ".peers"
"""Where `make peers` installs the other products."""


@dataclass(frozen=True, slots=True)
class NodeSpec:
    """The parameters for starting one node."""

    number: int
    """Starts at 1. The other nodes join through node 1."""
    port: int
    """UDP and TCP, on `host`."""
    side_port: int
    """The TCP port for HTTP or RPC, if the product has either."""
    seed_port: int
    """The first node's port."""
    directory: Path
    """The cluster's directory. Each node keeps its files under its own name, across restarts."""
    key: bytes
    """The 32-byte cluster key, or empty to disable encryption."""
    host: str = "127.0.0.1"
    seed_host: str = "127.0.0.1"

    @property
    def name(self) -> str:
        """The node's name."""
        return f"n{self.number}"

    @property
    def address(self) -> str:
        """The node's gossip address."""
        return f"{self.host}:{self.port}"

    @property
    def seeds(self) -> list[str]:
        """The addresses that it joins through."""
        return [] if self.number == 1 else [f"{self.seed_host}:{self.seed_port}"]


class Product(ABC):
    """A product, run with its default LAN profile, with encryption, and with events logged."""

    name: str
    leave_signal: ClassVar[signal.Signals] = signal.SIGINT
    """The signal that makes a node leave gracefully."""
    may_be_plain: ClassVar[bool] = True
    """Whether encryption can be disabled."""

    @abstractmethod
    def why_not(self) -> str:
        """Return installation advice, or an empty string if the product is installed."""

    @abstractmethod
    def version(self) -> str:
        """Return the version that is installed."""

    def prepare(self, directory: Path, key: bytes) -> None:  # noqa: B027 - most need nothing
        """Write the files that a cluster's nodes share."""

    @abstractmethod
    def command(self, node: NodeSpec) -> list[str]:
        """Return the command line of a node."""

    def environ(self) -> dict[str, str]:
        """Return the additional environment variables that a node needs."""
        return {}

    @abstractmethod
    def parse(self, line: str) -> Observation | None:
        """Parse a line of output into an observation of another node, or return None."""

    def with_api(self) -> Product:
        """Return the product configured so that every node serves its client API."""
        return self

    def has_http(self, number: int) -> bool:
        """Return whether the node of this number serves HTTP."""
        return False
