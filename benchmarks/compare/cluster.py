"""A cluster of one product: its processes and their logged events."""

import os
import signal
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.compare.events import EventHistory
from shoal.benchmarks.compare.log_reader import ClusterBroke, LogReader
from shoal.benchmarks.compare.network import ClusterNetwork, open_network
from shoal.benchmarks.compare.products.node_process import NodeProcess
from shoal.benchmarks.compare.products.product import NodeSpec, Product
from shoal.benchmarks.process_cost import Carried, read_bound_ports, read_carried, read_udp_queue_size
from shoal.client.error import ClientError
from shoal.client.http import Client

KEY_SIZE = 32
LISTEN_MAX_S = 180.0
"""How long nodes may take to listen, and then to become ready. Beside 100 joining agents, ten more can take over a
minute on two cores."""
LISTEN_POLL_S = 0.003
READY_POLL_S = 0.25
READY_REQUEST_S = 2.0
"""Nodes are polled in turn, so one that does not respond must not delay the others for long."""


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
            name: NodeSpec(
                number, *network.ports(number), seed_port, directory, key, network.host(number), network.host(1)
            )
            for number, name in enumerate(self.names, 1)
        }
        self.nodes: dict[str, NodeProcess] = {}
        """The latest process of each node."""
        self.listening_at: dict[str, float] = {}
        """When each node's current process began listening, on the monotonic clock."""

    @property
    def up(self) -> list[str]:
        """The names of the listening nodes, in numerical order."""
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
        """Start the first node, then the others concurrently. Return the time when the last one listens.

        Raises:
            ClusterBroke: a node did not start listening.
            OSError: a process could not be started.
        """
        first, *others = self.names
        self.start_nodes([first])
        return self.start_nodes(others) if others else self.listening_at[first]

    def start_nodes(self, names: Iterable[str], poll_s: float = LISTEN_POLL_S, limit_s: float = LISTEN_MAX_S) -> float:
        """Start or restart nodes concurrently, and return the time when the last one listens. Raises as `start`."""
        names = list(names)
        for name in names:
            if name in self.nodes:
                self.log_reader.remove(self.nodes[name])
                self.nodes[name].close()
            with self.network.inside(self._specs[name].number):
                command, environ = self.product.command(self._specs[name]), self.product.environ()
                self.nodes[name] = NodeProcess(name, command, environ)
        for name in names:
            self.log_reader.add(self.nodes[name])
        deadline = time.monotonic() + limit_s
        while not self._all_listen(names):
            if time.monotonic() > deadline:
                silent = ", ".join(name for name in names if name not in self.listening_at)
                raise ClusterBroke(f"{silent} did not listen on UDP within {limit_s:g} s")
            self.log_reader.read_for(poll_s)
        return max(self.listening_at[name] for name in names)

    def _all_listen(self, names: list[str]) -> bool:
        """Return whether all nodes are listening. A node counts as up once its port is seen to be bound."""
        waiting = [self._specs[name] for name in names if name not in self.listening_at]
        pids = {spec.host: self.nodes[spec.name].pid for spec in waiting}
        try:
            bound = {host: read_bound_ports(pid) for host, pid in pids.items()}
        except OSError:
            return False  # a node has exited, which the log reader reports along with its last output
        at = time.monotonic()
        for spec in waiting:
            if spec.port in bound[spec.host]:
                self.listening_at[spec.name] = at
                self.events.mark_up(spec.name)
        return all(name in self.listening_at for name in names)

    def http_url(self, name: str) -> str:
        """Return the URL of a node's HTTP listener, inside the cluster's network."""
        return "http://{}:{}".format(*self.api_address(name))

    def wait_until_ready(self, names: Iterable[str]) -> str:
        """Wait for those of these nodes that serve HTTP. Raises ClusterBroke if one never becomes ready.

        Returns:
            A line that names the last node to become ready, and the time waited. It is empty if none serves HTTP.
        """
        waiting = list(filter(self.has_http, names))
        began = time.monotonic()
        while waiting:
            unready = {name: reason for name in waiting if (reason := self._why_not_ready(name))}
            waited_s = time.monotonic() - began
            if not unready:
                return f"the slowest agent, {waiting[-1]}, was ready after a wait of {waited_s:.1f} s"
            if waited_s > LISTEN_MAX_S:
                agents = ", ".join(f"{name} ({reason})" for name, reason in unready.items())
                raise ClusterBroke(f"{agents} did not become ready within {LISTEN_MAX_S:g} s")
            waiting = list(unready)
            self.log_reader.read_for(READY_POLL_S)
        return ""

    def _why_not_ready(self, name: str) -> str | None:
        client = Client(self.http_url(name), timeout=READY_REQUEST_S)
        try:
            with self.network.inside(self._specs[name].number):
                client.call("GET", "/readyz")
        except ClientError as error:
            return str(error)
        return None

    def _any_pid(self) -> int:
        """Return a process in the cluster's network."""
        return next(node.pid for node in self.nodes.values() if not node.has_ended())

    def read_carried(self) -> Carried:
        """Return the network's traffic counters. They include unrelated traffic unless the network is private."""
        return read_carried(self._any_pid())

    def read_queue_size(self, name: str) -> int:
        """Return the bytes that wait unread in a node's UDP socket."""
        return read_udp_queue_size(self.nodes[name].pid, self._specs[name].port)

    def kill(self, name: str) -> float:
        """Send SIGKILL, and return the time just before sending it."""
        return self._end(name, signal.SIGKILL)

    def leave(self, name: str) -> float:
        """Signal a node to leave gracefully, and return the time just before the signal."""
        return self._end(name, self.product.leave_signal)

    def _end(self, name: str, number: signal.Signals) -> float:
        self.events.mark_down(name)
        self.listening_at.pop(name, None)
        return self.nodes[name].end(number)

    def restart(self, name: str) -> tuple[float, float]:
        """Restart a killed node. Return when it was launched and when it began listening. Raises as `start`."""
        listening_at = self.start_nodes([name])
        return self.nodes[name].started_at, listening_at

    def close(self) -> None:
        """Kill all nodes."""
        for node in self.nodes.values():
            if not node.has_ended():
                node.end(signal.SIGKILL)  # all at once, so that no node has time to detect the others' failures
        self.log_reader.close()
        for node in self.nodes.values():
            node.close()


@contextmanager
def open_cluster(
    product: Product, node_count: int, *, is_encrypted: bool = True, network: ClusterNetwork | None = None
) -> Iterator[ProductCluster]:
    """Create a cluster without starting its nodes, and clean it up when the block ends."""
    key = os.urandom(KEY_SIZE) if is_encrypted else b""
    with TemporaryDirectory(prefix="compare-") as folder, nullcontext(network) if network else open_network() as opened:
        product.prepare(Path(folder), key)
        cluster = ProductCluster(product, node_count, Path(folder), opened, key)
        try:
            yield cluster
        finally:
            cluster.close()
