"""What the stage needs from one agent, and the socket that both products' clients are built on.

All clients run in the cluster's one selector loop and parse with C decoders. The harness therefore takes little CPU
from the agents, and about the same from each product.
"""

import socket
from abc import ABC, abstractmethod
from collections.abc import Callable

from shoal.benchmarks.compare.cluster import ProductCluster
from shoal.benchmarks.compare.log_reader import ClusterBroke

NAME = "benchmark"
"""The name of every event and query."""
READ_SIZE = 256 * 1024
SOCKET_TIMEOUT_S = 10.0
LISTEN_MAX_S = 60.0
QUERY_TIMEOUT_S = 5

OnDelivery = Callable[[str, bytes], None]
"""Called with the member that received an event or responded to a query, and the payload."""


class Connection:
    """A TCP connection to an agent's API. Incoming bytes go to `on_data` while the cluster's log reader runs."""

    def __init__(self, cluster: ProductCluster, name: str, on_data: Callable[[bytes], None]) -> None:
        """Connect, waiting for the API to listen. The socket is closed with the cluster.

        Raises:
            ClusterBroke: the API does not listen.
        """
        self._name = name
        self._on_data = on_data
        self.is_open = True
        """False once the agent has closed the connection."""
        self._cluster = cluster
        if not cluster.log_reader.read_until(self._connect, LISTEN_MAX_S):
            raise ClusterBroke(f"the API of {name} did not listen within {LISTEN_MAX_S:g} s")
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        cluster.log_reader.watch(self._socket, self._read)

    def _connect(self) -> bool:
        try:
            with self._cluster.network.inside():
                self._socket = socket.create_connection(self._cluster.api_address(self._name), SOCKET_TIMEOUT_S)
        except ConnectionRefusedError:
            return False
        return True

    def send(self, data: bytes) -> None:
        """Send all of `data`. Raises ClusterBroke if the connection has failed."""
        try:
            self._socket.sendall(data)
        except OSError as error:
            raise ClusterBroke(f"cannot write to the API of {self._name}: {error}") from None

    def _read(self) -> None:
        try:
            data = self._socket.recv(READ_SIZE)
        except OSError as error:
            raise ClusterBroke(f"cannot read from the API of {self._name}: {error}") from None
        if data:
            self._on_data(data)
        else:
            self._cluster.log_reader.unwatch(self._socket)
            self.is_open = False


class AgentClient(ABC):
    """A program attached to one agent. It receives every event, and responds to every query with its payload."""

    def __init__(self, cluster: ProductCluster, name: str, on_delivery: OnDelivery) -> None:
        """Subscribe. `on_delivery` gets the events, and the responses to this client's own queries."""
        self.name = name
        self._cluster = cluster
        self._on_delivery = on_delivery

    @property
    @abstractmethod
    def is_ready(self) -> bool:
        """Whether the agent has confirmed the subscriptions and accepted the last event."""

    @abstractmethod
    def fire(self, payload: bytes) -> None:
        """Fire an event without coalescing. Call this only while `is_ready`."""

    @abstractmethod
    def query(self, payload: bytes) -> None:
        """Send a query to all members."""
