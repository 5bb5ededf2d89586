"""What external catalog entries cost an idle cluster, and how long a newcomer takes to load them.

Each round measures a new cluster of every source tree, without entries and with them. The trees take turns to go first,
and a ratio compares two measurements of the same round, so that a drift in the machine's speed cancels out.
"""

import json
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median
from typing import Any

from shoal.benchmarks.discovery.agents import START_BATCH_SIZE, Agent, Api, ShoalAgents, open_shoal, total_cpu_s
from shoal.benchmarks.discovery.changes import VISIBLE_MAX_S, Samples
from shoal.benchmarks.discovery.load import wait_until_quiet
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.process_cost import read_carried
from shoal.benchmarks.progress import Progress
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed, wait_until
from shoal.simulations.processes.private_network import PrivateNetwork

SERVICE = "legacy"
ENTRIES_PER_NODE = 3
"""The node itself, one service and one check."""
POLL_S = 0.01
ROWS = (("idle cpu", "ms/s", 1.1), ("idle bytes", "B/s", 1.1), ("newcomer", "s", 1.5))
"""The key, the unit and the highest acceptable ratio to the release. Idle costs are per agent."""


@dataclass(frozen=True, slots=True)
class Scale:
    """The scale of a run."""

    agent_count: int
    node_count: int
    """The external nodes of the cluster that has any."""
    round_count: int
    settle_s: float
    """The pause before the idle period, in which retransmissions end and network coordinates converge."""
    idle_s: float
    newcomer_count: int


SCALE = Scale(agent_count=5, node_count=333, round_count=4, settle_s=30, idle_s=60, newcomer_count=5)
"""The idle period spans two sync intervals of the lan profile."""
TINY_SCALE = Scale(agent_count=2, node_count=4, round_count=1, settle_s=0, idle_s=2, newcomer_count=1)


def measure_external(directory: Path, trees: Mapping[str, Path], release: str, scale: Scale) -> Iterator[Figure]:
    """Yield the figures of each tree, and the ratios of "shoal" to `release` if that is one of the trees."""
    node_counts = (0, scale.node_count)
    rounds: dict[int, dict[str, list[Samples]]] = {count: {name: [] for name in trees} for count in node_counts}
    for number in range(1, scale.round_count + 1):
        order = list(trees) if number % 2 else list(trees)[::-1]
        for count in node_counts:
            for name in order:
                samples = _measure_cluster(directory / f"external-{number}-{count}-{name}", trees[name], count, scale)
                rounds[count][name].append(samples)
                medians = ", ".join(f"{key} {median(samples[key]):.4g} {unit}" for key, unit, _ in ROWS)
                Progress(f"round {number} of {scale.round_count}").report(f"{name}, {_label(count)}: {medians}")
    for count in node_counts:
        yield from summarize(_label(count), rounds[count], release)


def summarize(label: str, rounds: Mapping[str, Sequence[Samples]], release: str) -> Iterator[Figure]:
    """Yield the figures for one size of the catalog. A ratio is the median of the rounds, with their full range."""
    for key, unit, target in ROWS:
        for name, own in rounds.items():
            yield figure(f"{name}: {label} {key}", unit, [value for samples in own for value in samples[key]])
        if release in rounds:
            pairs = zip(rounds["shoal"], rounds[release], strict=True)
            ratios = [median(current[key]) / median(released[key]) for current, released in pairs]
            low, high = min(ratios), max(ratios)
            yield Figure(f"ratio: {label} {key}", f"x {release}", median(ratios), low, high, len(ratios), target)


def _label(node_count: int) -> str:
    return f"{ENTRIES_PER_NODE * node_count} entries"


def _measure_cluster(directory: Path, tree: Path, node_count: int, scale: Scale) -> Samples:
    """Measure a new cluster in a network of its own, whose loopback interface carries no other traffic."""
    with PrivateNetwork() as network, network.inside(), open_shoal(directory, tree) as shoal:
        for _ in range(scale.agent_count):
            shoal.make()
        agents = shoal.start(START_BATCH_SIZE)
        _register(agents, node_count)
        wait_until_quiet(agents)
        time.sleep(scale.settle_s)
        samples = _measure_idle(agents, scale.idle_s)
        samples["newcomer"] = [_time_newcomer(shoal, node_count) for _ in range(scale.newcomer_count)]
        shoal.cluster.check_running()
        return samples


def _define_node(number: int) -> dict[str, Any]:
    return {
        "Node": f"external-{number}",
        "Address": f"198.18.{number // 256}.{number % 256}",
        "NodeMeta": {"external-node": "true"},
        "Service": {"Service": SERVICE, "Port": 5432, "Tags": ["production", f"zone-{number % 3}"]},
        "Check": {"CheckID": "reachable", "Name": "Reachable", "ServiceID": SERVICE, "Status": "passing"},
    }


def _register(agents: Sequence[Agent], node_count: int) -> None:
    """Register an equal share of the nodes through each agent, and wait until every agent lists them all."""
    for first, agent in enumerate(agents):
        with closing(Api(agent.port)) as api:
            for number in range(first, node_count, len(agents)):
                api.put("/v1/catalog/register", _define_node(number))
    for agent in agents:
        with closing(Api(agent.port)) as api:
            wait_until(f"{agent.name} lists all entries", partial(_lists_all, api, node_count), VISIBLE_MAX_S)


def _lists_all(api: Api, node_count: int) -> bool:
    """Return whether an agent lists every external node with its service and its check."""
    reply = api.request("GET", f"/v1/health/service/{SERVICE}")
    return reply.status == 200 and sum(bool(one["Checks"]) for one in json.loads(reply.body)) == node_count


def _measure_idle(agents: Sequence[Agent], duration_s: float) -> Samples:
    """Return the CPU time and the bytes sent, per agent and second. The bytes include IP headers."""

    def read_totals() -> tuple[float, int]:
        return total_cpu_s(agents), read_carried(agents[0].pid).byte_count

    began_at = time.monotonic()
    cpu_before_s, bytes_before = read_totals()
    time.sleep(duration_s)
    cpu_after_s, bytes_after = read_totals()
    agent_seconds = len(agents) * (time.monotonic() - began_at)
    return {
        "idle cpu": [1e3 * (cpu_after_s - cpu_before_s) / agent_seconds],
        "idle bytes": [(bytes_after - bytes_before) / agent_seconds],
    }


def _time_newcomer(shoal: ShoalAgents, node_count: int) -> float:
    """Add an agent to the cluster, and return the time from its process's start until it is ready and lists all."""
    process = shoal.make()
    process.spawn(join=[shoal.cluster.seed.gossip])
    with closing(Api(_http_port(process))) as native, closing(Api(shoal.describe(process).port)) as consul:
        while not (native.request("GET", "/readyz").status == 200 and _lists_all(consul, node_count)):
            if process.ended or time.monotonic() - process.started_at > VISIBLE_MAX_S:
                raise ExpectationFailed(f"{process.name} did not load the catalog: {process.last_words()}")
            time.sleep(POLL_S)
        time_s = time.monotonic() - process.started_at
    wait_until_quiet([shoal.describe(one) for one in shoal.cluster.agents])
    return time_s


def _http_port(process: AgentProcess) -> int:
    return int(process.http_bind.rpartition(":")[2])
