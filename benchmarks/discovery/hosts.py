"""A cluster of either product with a network namespace for each agent, and the counters of its work."""

import re
import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from statistics import median

from shoal.benchmarks.compare.network import SwitchedNetwork
from shoal.benchmarks.discovery.agents import START_BATCH_SIZE, Agent, open_shoal, running_consul, total_cpu_s
from shoal.benchmarks.process_cost import PROC, read_memory_mib, read_sent
from shoal.benchmarks.progress import Progress
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.network import NamespaceNetwork

QUIET_CPU_SHARE = 0.01
"""A cluster is quiet once the average agent uses less than this share of a core for a second."""
SERVERS_CPU_SHARE = 0.05
"""Added once per cluster, because Consul's idle servers exchange Raft heartbeats."""
QUIET_MAX_S = 15
VERDICT = re.compile(rb'"event": ?"member-failed"|serf: EventMemberFailed')
SYNCS = re.compile(r"^shoal_syncs_total(?:\{.*\})? (\S+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Hosts:
    """Running agents, in the order of their hosts."""

    agents: Sequence[Agent]
    network: NamespaceNetwork
    directory: Path
    shoal_processes: Sequence[AgentProcess] = ()

    def cpu_s(self) -> float:
        """Return the CPU time per agent so far."""
        return total_cpu_s(self.agents) / len(self.agents)

    def memory_mib(self) -> float:
        """Return the median RSS of the agents. For Consul that is a client's, unless most agents are servers."""
        readings = [read_memory_mib(agent.pid) for agent in self.agents]
        return median(rss for rss, _ in readings)

    def read_counters(self) -> dict[str, float]:
        """Return the traffic and syncs per agent so far, and the verdicts of all. Only Shoal counts its syncs."""
        sent = [read_sent(agent.pid) for agent in self.agents]
        totals = {
            "datagrams": sum(_count_datagrams(agent.pid) for agent in self.agents),
            "packets": sum(one.packet_count for one in sent),
            "bytes": sum(one.byte_count for one in sent) / 1e3,
        }
        metrics = "".join(process.metrics() for process in self.shoal_processes)
        if syncs := SYNCS.findall(metrics):
            totals["syncs"] = sum(map(float, syncs))
        means = {key: total / len(self.agents) for key, total in totals.items()}
        return means | {"verdicts": self.count_verdicts()}

    def count_verdicts(self) -> int:
        """Return how often an agent has logged that a member failed."""
        logs = (self.directory / f"{agent.name}.log" for agent in self.agents)
        return sum(len(VERDICT.findall(log.read_bytes())) for log in logs)

    def settle(self) -> None:
        """Wait until the cluster is quiet, or warn that it is not."""
        quiet_share = QUIET_CPU_SHARE + SERVERS_CPU_SHARE / len(self.agents)
        for _ in range(QUIET_MAX_S):
            before_s = self.cpu_s()
            time.sleep(1)
            if self.cpu_s() - before_s < quiet_share:
                return
        Progress("discovery").report(f"continuing, although the cluster is still busy after {QUIET_MAX_S} s")


def _count_datagrams(pid: int) -> int:
    lines = (PROC / str(pid) / "net" / "snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Udp:"))
    return int(values[names.index("OutDatagrams")])


@contextmanager
def running_hosts(directory: Path, count: int, tree: Path | None) -> Iterator[Hosts]:
    """Run the agents of a Shoal source tree, or Consul's if `tree` is None, until the block ends."""
    with closing(SwitchedNetwork(count)) as network:
        if tree is None:
            with running_consul(directory, count, network, log_level="info") as agents:
                yield Hosts(agents, network.namespaces, directory)
            return
        with open_shoal(directory, tree) as shoal:
            for number in range(1, count + 1):
                process = shoal.make()
                process.bind = process.bind.replace("127.0.0.1", network.host(number))
                process.run_in = process.ask_from = partial(network.inside, number)
            yield Hosts(shoal.start(START_BATCH_SIZE), network.namespaces, directory, shoal.cluster.agents)
