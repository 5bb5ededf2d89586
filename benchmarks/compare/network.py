"""The network of one cluster: a private namespace if available, and otherwise free ports on this machine."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext

from shoal.simulations.processes.port_block import free_port
from shoal.simulations.processes.private_network import PrivateNetwork, why_no_network

FIRST_PORT = 20_000


class ClusterNetwork:
    """Two ports for each node."""

    def __init__(self, network: PrivateNetwork | None) -> None:
        self._network = network
        self._ports: dict[int, tuple[int, int]] = {}

    @property
    def is_private(self) -> bool:
        """Whether the loopback interface carries only this cluster's packets."""
        return self._network is not None

    def ports(self, number: int) -> tuple[int, int]:
        """Return a node's gossip port and its HTTP or RPC port. They are stable across restarts."""
        if number not in self._ports:
            first = FIRST_PORT + 2 * number
            self._ports[number] = (first, first + 1) if self.is_private else (free_port(), free_port())
        return self._ports[number]

    def inside(self) -> AbstractContextManager[None]:
        """Enter this network, so that processes started in the block inherit it."""
        return self._network.inside() if self._network is not None else nullcontext()


@contextmanager
def open_network() -> Iterator[ClusterNetwork]:
    """Create the network for one cluster."""
    if why_no_network():
        yield ClusterNetwork(None)
        return
    with PrivateNetwork() as network:
        yield ClusterNetwork(network)
