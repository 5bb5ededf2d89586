"""The queries that are measured, and their targets."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from statistics import median

from shoal.benchmarks.dns.dnsperf import run_dnsperf
from shoal.benchmarks.dns.servers import Server
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.process_cost import read_used
from shoal.simulations.processes.cluster import Cluster

TARGETS = {3: 1.0, 200: 0.2}
"""By the number of instances: the most CPU time that Shoal may use per query, as a fraction of Consul's."""
KINDS = ("A", "SRV")
OUTSTANDING = 20
FORWARD_RATE = 1_000
FORWARD_TARGET = 1.5
FLOOD_OUTSTANDING = 200
"""Enough to keep the node's receive queue from ever running empty."""


@dataclass(frozen=True, slots=True)
class Scale:
    """Durations, in seconds."""

    rounds: int
    round_s: float
    flood_s: float
    quiet_s: float
    """After the flood, for probes that are still in progress."""


FULL = Scale(3, 1.5, 15.0, 3.0)
TINY = Scale(1, 0.2, 1.0, 0.0)


def compare_cpu(servers: Mapping[str, Server], scale: Scale) -> Iterator[Figure]:
    """Measure "shoal" and "consul" alternately, so that both meet the same background load."""
    for count, ratio in TARGETS.items():
        for kind in KINDS:
            query = f"web{count}.service.consul {kind}"
            samples: dict[str, list[float]] = {name: [] for name in servers}
            for _ in range(scale.rounds):
                for name, server in servers.items():
                    before = read_used(server.pid)
                    load = run_dnsperf(server.dns_port, query, scale.round_s, OUTSTANDING)
                    samples[name].append(read_used(server.pid).cpu_s_since(before) * 1e6 / load.answered_count)
            for name, server in servers.items():
                target = ratio * median(samples["consul"]) if name == "shoal" else None
                note = f"{server.count_records(query)} records"
                yield figure(f"{name}: {kind} {count}", "µs", samples[name], at_most=target, note=note)


def compare_forwarding(servers: Mapping[str, Server], scale: Scale) -> Iterator[Figure]:
    """Look up outside names at a fixed rate. The names differ, so that no two queries share a lookup."""
    queries = "\n".join(f"host{number}.example.test A" for number in range(FORWARD_RATE))
    samples: dict[str, list[float]] = {name: [] for name in servers}
    lost = dict.fromkeys(servers, 0)
    for _ in range(scale.rounds):
        for name, server in servers.items():
            before = read_used(server.pid)
            load = run_dnsperf(server.dns_port, queries, scale.round_s, FORWARD_RATE, FORWARD_RATE)
            samples[name].append(read_used(server.pid).cpu_s_since(before) * 1e6 / load.answered_count)
            lost[name] += load.lost_count
    yield figure("shoal: forward", "µs", samples["shoal"], at_most=FORWARD_TARGET * median(samples["consul"]))
    yield figure("consul: forward", "µs", samples["consul"])
    yield figure("shoal: forward lost", "", [lost["shoal"]], at_most=0)
    yield figure("consul: forward lost", "", [lost["consul"]])


def flood(cluster: Cluster, server: Server, scale: Scale) -> Iterator[Figure]:
    """Saturate one agent with the most expensive query. All agents stay up, so every suspicion is a false one."""

    def suspicions() -> float:
        return sum(agent.metric("shoal_suspicions_total") for agent in cluster.agents)

    before = suspicions()
    load = run_dnsperf(server.dns_port, f"web{max(TARGETS)}.service.consul SRV", scale.flood_s, FLOOD_OUTSTANDING)
    time.sleep(scale.quiet_s)
    cluster.check_running()
    yield figure("shoal: flood rate", "1/s", [load.answered_count / load.duration_s])
    yield figure("shoal: flood suspicions", "", [suspicions() - before], at_most=0)
