"""Encrypted clusters of Shoal or Consul, and a client for the API that both serve."""

import json
import os
import select
import subprocess
from base64 import b64encode
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

from shoal.benchmarks.compare.network import ClusterNetwork
from shoal.benchmarks.dns.servers import find_consul
from shoal.benchmarks.process import Process
from shoal.benchmarks.process_cost import read_cpu_s
from shoal.benchmarks.release import SHOAL
from shoal.simulations.processes.agent_process import AgentProcess, EnterNetwork, ExpectationFailed, wait_until
from shoal.simulations.processes.cluster import Cluster, measured_cluster
from shoal.simulations.processes.port_block import free_port

CONSUL_SERVER_COUNT = 3
START_BATCH_SIZE = 4
START_MAX_S = 120.0
REQUEST_MAX_S = 120.0
SERVICE_NAME_COUNT = 20


@dataclass(frozen=True, slots=True)
class Reply:
    """A response. `index` is that of a blocking query, or 0."""

    status: int
    body: bytes
    index: int


class Api:
    """One keep-alive connection to Consul's API."""

    def __init__(self, port: int, enter: EnterNetwork = nullcontext) -> None:
        self._enter = enter
        self._connection = HTTPConnection("127.0.0.1", port, timeout=REQUEST_MAX_S)

    def request(self, method: str, path: str, body: object = None) -> Reply:
        """Send a request. The status is 0 if the agent cannot be reached."""
        try:
            self._connect()
            self._connection.request(method, path, None if body is None else json.dumps(body).encode())
            response = self._connection.getresponse()
            return Reply(response.status, response.read(), int(response.getheader("X-Consul-Index", "0")))
        except OSError, HTTPException:
            self._connection.close()
            return Reply(0, b"", 0)

    def _connect(self) -> None:
        """Connect in the agent's network, unless the previous connection is still open."""
        previous = self._connection.sock
        if previous is not None:
            closed_by_agent, _, _ = select.select([previous], [], [], 0)
            if not closed_by_agent:
                return
            self._connection.close()
        with self._enter():
            self._connection.connect()

    def put(self, path: str, body: object = None) -> None:
        """Send a change, and raise `ExpectationFailed` unless it is accepted."""
        reply = self.request("PUT", path, body)
        if reply.status != 200:
            raise ExpectationFailed(f"PUT {path} returned {reply.status}: {reply.body[:200]!r}")

    def count_passing(self, path: str) -> int | None:
        """Return the number of passing TTL checks in a response, or None after an error."""
        reply = self.request("GET", path)
        return reply.body.count(b'"CheckID":"ttl-') if reply.status == 200 else None

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()


@dataclass(frozen=True, slots=True)
class Agent:
    """A running agent of either product."""

    name: str
    pid: int
    port: int
    """Serves Consul's API."""
    enter: EnterNetwork = nullcontext


def total_cpu_s(agents: Iterable[Agent]) -> float:
    """Return the CPU time that some agents have used so far."""
    return sum(read_cpu_s(agent.pid) for agent in agents)


def service_name(number: int, service_count: int = SERVICE_NAME_COUNT) -> str:
    """Return the service of an agent's instance with this number."""
    return f"web{number % service_count}"


def check_id(number: int, position: int = 0) -> str:
    """Return the ID of one of the checks of an agent's instance with this number."""
    return f"ttl-{number}-{position}"


def define_instance(number: int, check_count: int = 1, name: str = "") -> dict[str, Any]:
    """Return the registration of an instance with two tags, metadata and passing TTL checks."""
    checks = [
        {"CheckID": check_id(number, position), "TTL": "2h", "Status": "passing"} for position in range(check_count)
    ]
    return {
        "ID": f"instance-{number}",
        "Name": name or service_name(number),
        "Tags": ["production", f"zone-{number % 3}"],
        "Meta": {"version": "1.4.2", "team": "storefront"},
        "Port": 20_000 + number,
        "Checks": checks,
    }


# --- Shoal --------------------------------------------------------------------------------------


class ShoalAgents:
    """The agents of one source tree. They serve only Consul's API, as Consul's do."""

    def __init__(self, cluster: Cluster, tree: Path) -> None:
        self.cluster = cluster
        self._tree = tree
        self._ports: dict[str, int] = {}

    def make(self, *options: str) -> AgentProcess:
        """Add the next agent without starting it."""
        name = f"n{len(self.cluster.agents) + 1}"
        self._ports[name] = free_port()
        process = self.cluster.make(name, "--consul-http", f"127.0.0.1:{self._ports[name]}", *options)
        process.command = SHOAL
        process.environ = {"PYTHONPATH": str(self._tree)}
        return process

    def start(self, batch_size: int = 1) -> list[Agent]:
        """Start the agents that were made, and wait until they list each other."""
        seed, *others = self.cluster.agents
        seed.start()
        for first in range(0, len(others), batch_size):
            batch = others[first : first + batch_size]
            for process in batch:
                process.spawn(join=[seed.gossip])
            for process in batch:
                process.wait_listening()
        self.cluster.wait_all_alive(START_MAX_S)
        return [self.describe(process) for process in self.cluster.agents]

    def describe(self, process: AgentProcess) -> Agent:
        """Return an agent's current process and port."""
        return Agent(process.name, process.pid, self._ports[process.name], process.ask_from)


@contextmanager
def open_shoal(directory: Path, tree: Path) -> Iterator[ShoalAgents]:
    """Open an empty cluster, whose agents are killed when the block ends."""
    with measured_cluster(directory) as cluster:
        yield ShoalAgents(cluster, tree)


# --- Consul -------------------------------------------------------------------------------------


@contextmanager
def running_consul(
    directory: Path, count: int, network: ClusterNetwork | None = None, log_level: str = "err"
) -> Iterator[Sequence[Agent]]:
    """Run `count` agents, of which the first three are servers, until the block ends."""
    directory.mkdir()
    network = network or ClusterNetwork(None)
    gossip_ports = [free_port() for _ in range(count)]
    shared = shared_consul_settings(log_level) | {
        "retry_join": [f"{network.host(1)}:{gossip_ports[0]}"],
        "limits": {"rpc_max_conns_per_client": 10 * count},  # all clients have one address
    }
    agents = []
    with ExitStack() as stack:
        for number, gossip_port in enumerate(gossip_ports):
            name = f"n{number + 1}"
            ports = {"http": free_port(), "serf_lan": gossip_port, "server": free_port(), "serf_wan": -1, "dns": -1}
            settings = shared | {"bind_addr": network.host(number + 1), "ports": ports}
            if number < CONSUL_SERVER_COUNT:
                settings |= {"server": True, "bootstrap_expect": CONSUL_SERVER_COUNT}
            enter = partial(network.inside, number + 1)
            process = start_consul(directory, name, settings, enter)
            agents.append(Agent(name, stack.enter_context(process).pid, ports["http"], enter))
        for agent in agents:
            wait_for_nodes(agent, count)
        yield agents


def shared_consul_settings(log_level: str) -> dict[str, Any]:
    """Return the settings that all agents of a new cluster have in common, including its gossip key."""
    return {
        "client_addr": "127.0.0.1",
        "encrypt": b64encode(os.urandom(32)).decode(),
        "retry_interval": "1s",
        "log_level": log_level,
        "disable_update_check": True,
        "performance": {"raft_multiplier": 1},
    }


def start_consul(directory: Path, name: str, settings: dict[str, Any], enter: EnterNetwork) -> Process:
    """Start an agent without waiting for it. It keeps the data and the log of an earlier one with that name."""
    file = directory / f"{name}.json"
    file.write_text(json.dumps(settings | {"node_name": name, "data_dir": str(directory / name)}))
    command = (find_consul(), "agent", "-config-file", str(file))
    with enter(), (directory / f"{name}.log").open("ab") as log:
        return Process(command, log.fileno(), subprocess.DEVNULL, {"CHECKPOINT_DISABLE": "1"}, is_foreign=True)


def wait_for_nodes(agent: Agent, count: int) -> None:
    """Wait until the catalog of a Consul agent's datacenter has this many nodes."""
    api = Api(agent.port, agent.enter)

    def lists_all() -> bool:
        return api.request("GET", "/v1/catalog/nodes").body.count(b'"Node":') == count

    wait_until(f"Consul's {agent.name} lists {count} nodes", lists_all, START_MAX_S, poll_max_s=0.5)
    api.close()
