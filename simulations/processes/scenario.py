"""A scenario over real processes, and its environment: a cluster of real agents, its network or disk, its log."""

import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from math import log10
from pathlib import Path
from random import Random
from typing import Literal

from shoal.node.process.stop_signal import STOP_SIGNALS
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.checker import (
    Finding,
    Row,
    Statuses,
    dialects_differ,
    other_self,
    status_differs,
    views_differ,
    wrongly_failed,
)
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.disk import SmallDisk
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside
from shoal.simulations.processes.private_network import PrivateNetwork
from shoal.simulations.processes.run_log import RunLog

Need = Literal["", "network", "resets", "disk"]
"""A prerequisite: network namespaces, `ss --kill` in a namespace, or a separate file system. All need root."""

FAILED_WITHIN_S = 8.0
"""From a kill until all others show the member failed, in a cluster of up to ten under the local profile."""
RETURNED_WITHIN_S = 3.0
"""From the moment a started member listens until all show it alive again."""
WOKEN_WITHIN_S = 5.0
"""From SIGCONT until all members see each other alive."""
LEFT_WITHIN_S = 2.0
"""From a member's graceful exit until all others show it as left."""
PARTED_WITHIN_S = 40.0
"""Until each half of a partition has declared the other failed. Each member times out separately."""
HEALED_WITHIN_S = 30.0
"""From the healing of a partition until all members see each other alive."""
SETTLED_WITHIN_S = 15.0
"""The convergence timeout when no specific bound applies: the slow sync period of the local profile."""
GOSSIP_PORT = 7946
HTTP_PORT = 4646


@dataclass(frozen=True, slots=True)
class RealScenario:
    """One scenario over real processes: what it does, what it needs, and its default size."""

    name: str
    summary: str
    play: Callable[[Environment], None]
    needs: Need = ""
    nodes: int = 5
    nodes_min: int = 3
    duration_s: float = 0.0
    """The duration of the fault, or 0 if it is instantaneous."""


@dataclass(slots=True)
class Environment:
    """The cluster, network and disk of one run. Everything is cleaned up at the end."""

    directory: Path
    nodes: int
    duration_s: float
    rng: Random
    """Selects the affected agents, so the same seed affects the same ones."""
    run_log: RunLog
    cluster: Cluster
    closing: ExitStack

    # --- setting up -----------------------------------------------------------------------------

    def start_cluster(self) -> None:
        """Start the agents on loopback, and wait for convergence."""
        self.cluster.start(self.nodes)
        self._started("on loopback")

    def start_wired_cluster(self) -> NamespaceNetwork:
        """Start each agent in its own namespace on a shared switch, and wait for convergence."""
        network = NamespaceNetwork(self.nodes)
        self.closing.callback(network.take_down)
        self.closing.callback(self.cluster.take_down)  # runs first, or a namespace would outlive its name
        for number, host in enumerate(network.hosts, 1):
            agent = self.cluster.make(f"n{number}", "--http-allow-open")
            agent.bind = f"{address_of(number)}:{GOSSIP_PORT}"
            agent.http_bind = f"{address_of(number)}:{HTTP_PORT}"
            agent.run_in = partial(inside, host)
            agent.ask_from = partial(inside, network.switch)
        self.cluster.start_made()
        self._started("each in its own network namespace")
        return network

    def start_private_cluster(self) -> PrivateNetwork:
        """Start the agents on the loopback interface of one new namespace, and wait for convergence."""
        network = self.closing.enter_context(PrivateNetwork())
        for number in range(1, self.nodes + 1):
            agent = self.cluster.make(f"n{number}")
            agent.run_in = agent.ask_from = network.inside
        self.cluster.start_made()
        self._started("in a private network namespace")
        return network

    def start_cluster_with_disk(self, size_kib: int) -> tuple[AgentProcess, SmallDisk]:
        """Start the agents on loopback, one of them with its data on a small disk."""
        names = [f"n{number}" for number in range(1, self.nodes + 1)]
        chosen = self.rng.choice(names)
        disk = SmallDisk(self.directory / f"{chosen}-data", size_kib)
        self.closing.callback(disk.take_down)
        self.closing.callback(self.cluster.take_down)  # runs first, because a busy disk cannot be released
        self.cluster.start(self.nodes)
        self._started(f"on loopback, {chosen} with its data on a disk of {size_kib} KiB")
        return self.cluster.agent(chosen), disk

    def _started(self, where: str) -> None:
        self.run_log.add_step(f"{self.nodes} agents started {where}; cluster converged")

    # --- choosing and asking --------------------------------------------------------------------

    @property
    def agents(self) -> Sequence[AgentProcess]:
        """All agents that were started."""
        return self.cluster.agents

    def draw(self) -> AgentProcess:
        """Choose a random agent for the fault."""
        return self.rng.choice(self.agents)

    def others(self, *agents: AgentProcess) -> list[AgentProcess]:
        """Return the other agents."""
        return [agent for agent in self.agents if agent not in agents]

    @property
    def failed_within_s(self) -> float:
        """The detection deadline, which grows with log(n) as in `protocol.swim.detector.suspicion`."""
        return FAILED_WITHIN_S * max(1.0, log10(self.nodes))

    # --- promises -------------------------------------------------------------------------------

    def expect_status(self, agent: AgentProcess, status: str, within_s: float) -> None:
        seers = [other.name for other in self.others(agent)]
        wanted = {seer: {agent.name: status} for seer in seers}
        self.run_log.expect(
            f"{agent.name} is {status} on all other agents",
            lambda: status_differs(self.cluster.views(*seers), wanted),
            within_s,
        )

    def expect_all_alive(self, within_s: float) -> None:
        alive = {agent.name: "alive" for agent in self.agents}
        self.expect_statuses("all agents see each other alive", {agent.name: alive for agent in self.agents}, within_s)

    def expect_statuses(self, promise: str, wanted: dict[str, Statuses], within_s: float) -> None:
        """Wait until the given agents list the given members with the expected statuses."""
        self.run_log.expect(promise, lambda: status_differs(self.cluster.views(*wanted), wanted), within_s)

    def expect_same_self(self, before: Row, within_s: float) -> None:
        """Wait until all agents list a member with the same ID as `before` and a higher incarnation.

        A member that restarts before it is suspected stays alive throughout, so only its incarnation changes.
        """
        self.run_log.expect(
            f"{before['name']} has the same ID and a higher incarnation",
            lambda: other_self(self.cluster.views(), before),
            within_s,
        )

    def expect_one_view(self) -> None:
        """Wait until all member lists agree, in both the native API and the Nomad API."""
        self.run_log.expect("all member lists agree", lambda: views_differ(self.cluster.views()), SETTLED_WITHIN_S)
        self.run_log.expect("the Nomad API agrees with the native API", self._dialect_findings, SETTLED_WITHIN_S)

    def _dialect_findings(self) -> list[Finding]:
        return [
            finding
            for agent in self.agents
            for finding in dialects_differ(agent.name, agent.view(), agent.get("/v1/agent/members"))
        ]

    def check_nobody_failed(self, promise: str, *but: AgentProcess) -> None:
        """Check the logs to verify that only the named members were declared failed."""
        names = {agent.name for agent in but}
        self.check_verdicts(promise, lambda _, subject: subject in names)

    def check_verdicts(self, promise: str, may_fail: Callable[[str, str], bool]) -> None:
        """Check that every failure verdict in the logs was expected."""
        self.run_log.check(promise, wrongly_failed(self.cluster.histories(), may_fail))

    def count_changes(self) -> None:
        """Count the events in the logs, which makes vacuous runs visible."""
        for event in ("member-suspect", "member-failed", "member-restart", "member-leave"):
            self.run_log.count(event, sum(len(agent.history(event)) for agent in self.agents))


@contextmanager
def open_environment(
    directory: Path, nodes: int, duration_s: float, seed: int, run_log: RunLog
) -> Iterator[Environment]:
    """Yield an empty environment and clean it up afterward. A second Ctrl-C does not interrupt the cleanup.

    If a check failed, the directory is kept so that the agents' logs can be inspected.
    """

    def remove() -> None:
        if not run_log.violations:
            shutil.rmtree(directory, ignore_errors=True)

    cluster, closing = Cluster(directory), ExitStack()
    closing.callback(remove)
    closing.callback(cluster.take_down)
    try:
        yield Environment(directory, nodes, duration_s, Random(seed), run_log, cluster, closing)
    finally:
        handlers = {number: signal.signal(number, signal.SIG_IGN) for number in STOP_SIGNALS}
        try:
            closing.close()
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)
