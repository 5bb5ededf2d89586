"""The CPU time of a lookup through each interface, in alternating rounds with another release.

Before each pass, a node check changes on every agent, which outdates all cached responses. Each service is then read
once, and read again from the cache.
"""

import socket
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing
from pathlib import Path

import dns.message

from shoal.benchmarks.discovery.agents import Agent, Api, open_shoal, service_name
from shoal.benchmarks.discovery.changes import Samples
from shoal.benchmarks.discovery.load import Catalog, fill, wait_until_quiet
from shoal.benchmarks.process_cost import read_used
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.processes.port_block import free_port

INTERFACES = {
    "dns": "DNS",
    "health": "/v1/health/service",
    "query": "/v1/query/NAME/execute",
    "native": "/v1/cluster/services/NAME",
}
DNS_SIZE = 4_096
DNS_MAX_S = 5.0
NODE_CHECK = {"ID": "node", "Name": "node", "TTL": "2h", "Status": "passing"}


class _Reader:
    """Reads from the first agent of one cluster."""

    def __init__(self, stack: ExitStack, directory: Path, tree: Path, catalog: Catalog) -> None:
        shoal = stack.enter_context(open_shoal(directory, tree))
        dns_port = free_port()
        self._agents: list[Agent] = fill(shoal, catalog, ("--dns", f"127.0.0.1:{dns_port}"))
        self._names = [service_name(number, catalog.service_count) for number in range(catalog.service_count)]
        self._apis = [stack.enter_context(closing(Api(agent.port))) for agent in self._agents]
        _, _, native_port = shoal.cluster.agents[0].http_bind.rpartition(":")
        self._native = stack.enter_context(closing(Api(int(native_port))))
        self._udp = stack.enter_context(socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
        self._udp.settimeout(DNS_MAX_S)
        self._udp.connect(("127.0.0.1", dns_port))
        for api in self._apis:
            api.put("/v1/agent/check/register", NODE_CHECK)

    def outdate_caches(self) -> None:
        """Change every instance's health, and change it back."""
        for status in ("warn", "pass"):
            for api in self._apis:
                api.put(f"/v1/agent/check/{status}/node")
            wait_until_quiet(self._agents)

    def measure(self, interface: str) -> float:
        """Read every service once, and return the agent's CPU time per read in microseconds."""
        reads: dict[str, Callable[[str], None]] = {
            "dns": self._resolve,
            "health": lambda name: _get(self._apis[0], f"/v1/health/service/{name}?passing&tag=production"),
            "query": lambda name: _get(self._apis[0], f"/v1/query/{name}/execute"),
            "native": lambda name: _get(self._native, f"/v1/cluster/services/{name}?passing"),
        }
        pid = self._agents[0].pid
        used = read_used(pid)
        for name in self._names:
            reads[interface](name)
        return read_used(pid).cpu_s_since(used) / len(self._names) * 1e6

    def _resolve(self, name: str) -> None:
        self._udp.send(dns.message.make_query(f"{name}.service.consul", "A", payload=DNS_SIZE).to_wire())
        if not dns.message.from_wire(self._udp.recv(DNS_SIZE)).answer:
            raise ExpectationFailed(f"{name}.service.consul did not resolve")


def _get(api: Api, path: str) -> None:
    reply = api.request("GET", path)
    if reply.status != 200 or b"instance-" not in reply.body:
        raise ExpectationFailed(f"GET {path} returned {reply.status} without an instance")


def measure_reads(directory: Path, trees: Mapping[str, Path], catalog: Catalog, round_count: int) -> dict[str, Samples]:
    """Return each tree's samples. The first round only warms the agents up."""
    samples: dict[str, defaultdict[str, list[float]]] = {name: defaultdict(list) for name in trees}
    with ExitStack() as stack:
        readers = {name: _Reader(stack, directory / name, tree, catalog) for name, tree in trees.items()}
        for number in range(round_count + 1):
            for reader in readers.values():
                reader.outdate_caches()
            for interface in INTERFACES:
                for name in sorted(readers, reverse=bool(number % 2)):
                    first = readers[name].measure(interface)
                    again = readers[name].measure(interface)
                    if number:
                        samples[name][f"{interface} first"].append(first)
                        samples[name][f"{interface} again"].append(again)
    return {name: dict(one) for name, one in samples.items()}
