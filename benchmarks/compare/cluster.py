"""A cluster of one product: its processes, and all that they have logged."""

import os
import signal
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.compare.events import EventHistory
from shoal.benchmarks.compare.log_reader import ClusterBroke, LogReader
from shoal.benchmarks.compare.network import ClusterNetwork, open_network
from shoal.benchmarks.compare.products.node_process import NodeProcess
from shoal.benchmarks.compare.products.product import NodeSpec, Product
from shoal.benchmarks.process_cost import Carried, read_bound_ports, read_carried

KEY_SIZE = 32
LISTEN_MAX_S = 60.0
"""For all of a cluster; fifty interpreters on two busy cores take ten."""
LISTEN_POLL_S = 0.003


class ProductCluster:
    """Nodes n1, n2 and so on; the others join through the first."""

    def __init__(self, product: Product, node_count: int, directory: Path, network: ClusterNetwork, key: bytes) -> None:
        self.product = product
        self.events = EventHistory()
        self.log_reader = LogReader(self.events, product.parse)
        self.names = [f"n{number}" for number in range(1, node_count + 1)]
        self.network = network
        seed_port, _ = network.ports(1)
        self._specs = {
            name: NodeSpec(number, *network.ports(number), seed_port, directory, key)
            for number, name in enumerate(self.names, 1)
        }
        self.nodes: dict[str, NodeProcess] = {}
        """The present process of each node, or the last one."""
        self.listening_at: dict[str, float] = {}
        """On the monotonic clock, of the present process."""

    @property
    def up(self) -> list[str]:
        """The names of those that listen, in order of their numbers."""
        return [name for name in self.names if name in self.listening_at]

    def has_http(self, name: str) -> bool:
        """Return whether a node serves HTTP."""
        return self.product.has_http(self._specs[name].number)

    def data_dir(self, name: str) -> Path:
        """Return where a Shoal node keeps its files."""
        return self._specs[name].directory / name

    def api_address(self, name: str) -> tuple[str, int]:
        """Return the host and port of a node's HTTP or RPC listener, inside the cluster's network."""
        return "127.0.0.1", self._specs[name].side_port

    def start(self) -> float:
        """Start the first node, and when it listens the others at once; return the time when the last one listens.

        Raises:
            ClusterBroke: one does not.
            OSError: one cannot be started.
        """
        first, *others = self.names
        self.start_nodes([first])
        return self.start_nodes(others) if others else self.listening_at[first]

    def start_nodes(self, names: Iterable[str]) -> float:
        """Start some nodes, at once; return the time when the last of them listens. Raises as `start`."""
        names = list(names)
        with self.network.inside():
            for name in names:
                command, environ = self.product.command(self._specs[name]), self.product.environ()
                self.nodes[name] = NodeProcess(name, command, environ)
        for name in names:
            self.log_reader.add(self.nodes[name])
        if not self.log_reader.read_until(lambda: self._all_listen(names), LISTEN_MAX_S, LISTEN_POLL_S):
            silent = ", ".join(name for name in names if name not in self.listening_at)
            raise ClusterBroke(f"not within {LISTEN_MAX_S:g} s: {silent} listens on UDP")
        return max(self.listening_at[name] for name in names)

    def _all_listen(self, names: list[str]) -> bool:
        """Return whether all listen; a node is up from the first time that its port is seen to be bound."""
        bound = read_bound_ports(self._any_pid())
        at = time.monotonic()
        for name in names:
            if name not in self.listening_at and self._specs[name].port in bound:
                self.listening_at[name] = at
                self.events.mark_up(name)
        return all(name in self.listening_at for name in names)

    def _any_pid(self) -> int:
        """Return a process in the cluster's network."""
        return next(node.pid for node in self.nodes.values() if not node.has_ended())

    def read_carried(self) -> Carried:
        """Return what the cluster's network has carried; it is the cluster's alone only where that is private."""
        return read_carried(self._any_pid())

    def kill(self, name: str) -> float:
        """Kill -9; return the time just before."""
        return self._end(name, signal.SIGKILL)

    def leave(self, name: str) -> float:
        """Send the signal upon which a node leaves gracefully; return the time just before."""
        return self._end(name, self.product.leave_signal)

    def _end(self, name: str, number: signal.Signals) -> float:
        self.events.mark_down(name)
        self.listening_at.pop(name, None)
        return self.nodes[name].end(number)

    def restart(self, name: str) -> tuple[float, float]:
        """Start a killed node again as it was; return the times of its exec and of its listening. Raises as `start`."""
        self.log_reader.remove(self.nodes[name])
        self.nodes[name].close()
        listening_at = self.start_nodes([name])
        return self.nodes[name].started_at, listening_at

    def close(self) -> None:
        """Kill all."""
        for node in self.nodes.values():
            if not node.has_ended():
                node.end(signal.SIGKILL)  # all at once, so that no node has time to detect the others' failures
        self.log_reader.close()
        for node in self.nodes.values():
            node.close()


@contextmanager
def open_cluster(product: Product, node_count: int, *, is_encrypted: bool = True) -> Iterator[ProductCluster]:
    """Make a cluster whose nodes are still to be started; nothing of it is left when the block ends."""
    key = os.urandom(KEY_SIZE) if is_encrypted else b""
    with TemporaryDirectory(prefix="compare-") as folder, open_network() as network:
        product.prepare(Path(folder), key)
        cluster = ProductCluster(product, node_count, Path(folder), network, key)
        try:
            yield cluster
        finally:
            cluster.close()
