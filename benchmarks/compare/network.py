"""The network of one cluster: a private namespace, free ports on this machine, or a namespace for each node."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext

from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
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

    def host(self, number: int) -> str:
        """Return the IP address on which a node gossips."""
        return "127.0.0.1"

    def inside(self, number: int = 1) -> AbstractContextManager[None]:
        """Enter a node's network, so that processes started in the block inherit it."""
        return self._network.inside() if self._network is not None else nullcontext()


class SwitchedNetwork(ClusterNetwork):
    """A namespace for each node, on a bridge with static ARP."""

    def __init__(self, node_count: int) -> None:
        """Create the namespaces, or raise OSError."""
        super().__init__(None)
        self.namespaces = NamespaceNetwork(node_count)
        try:
            self.namespaces.use_static_arp()
        except BaseException:
            self.close()
            raise

    def ports(self, number: int) -> tuple[int, int]:
        return FIRST_PORT, FIRST_PORT + 1

    def host(self, number: int) -> str:
        return address_of(number)

    def inside(self, number: int = 1) -> AbstractContextManager[None]:
        return inside(self.namespaces.hosts[number - 1])

    def close(self) -> None:
        """Remove the namespaces."""
        self.namespaces.take_down()


def why_no_switch() -> str:
    """Return why a `SwitchedNetwork` cannot be created and split, or an empty string if it can."""
    if reason := why_not():
        return reason
    try:
        with closing(SwitchedNetwork(1)) as network:
            network.namespaces.split([1])
    except OSError:
        return "this kernel cannot filter bridged traffic with nftables"
    return ""


@contextmanager
def open_network() -> Iterator[ClusterNetwork]:
    """Create the network for one cluster."""
    if why_no_network():
        yield ClusterNetwork(None)
        return
    with PrivateNetwork() as network:
        yield ClusterNetwork(network)
