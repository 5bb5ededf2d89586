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
"""Beyond processes: network namespaces, `ss --kill` in one, or a separate file system. All need root."""

FAILED_WITHIN_S = 8.0
"""From a kill until all others show the member failed, in a cluster of up to ten under the local profile."""
RETURNED_WITHIN_S = 3.0
"""From the moment a started member listens until all show it alive again."""
WOKEN_WITHIN_S = 5.0
"""From SIGCONT until all show each other alive."""
LEFT_WITHIN_S = 2.0
"""From the end of a process that left until all others show it left."""
PARTED_WITHIN_S = 40.0
"""Until each half of a cluster holds the other failed: several members, each failing in its own time."""
HEALED_WITHIN_S = 30.0
"""From the moment the wire is whole until all show all alive."""
SETTLED_WITHIN_S = 15.0
"""Until all show the same where no promise has a time: the slow sync's period in the local profile."""
GOSSIP_PORT = 7946
HTTP_PORT = 4646


@dataclass(frozen=True, slots=True)
class RealScenario:
    """One scenario over real processes: what it does, what it needs, and its default size."""

    name: str
    summary: str
    play: Callable[["Environment"], None]
    needs: Need = ""
    nodes: int = 5
    nodes_min: int = 3
    duration_s: float = 0.0
    """Of the fault; 0 where the scenario has none that lasts."""


@dataclass(slots=True)
class Environment:
    """The cluster of one run, and all that is changed around it; everything is taken down at the end."""

    directory: Path
    nodes: int
    duration_s: float
    rng: Random
    """Who is hit is drawn from it: the same seed hits the same."""
    run_log: RunLog
    cluster: Cluster
    closing: ExitStack

    # --- setting up -----------------------------------------------------------------------------

    def start_cluster(self) -> None:
        """Start the agents on loopback; return when all see all."""
        self.cluster.start(self.nodes)
        self._started("on loopback")

    def start_wired_cluster(self) -> NamespaceNetwork:
        """Start the agents in namespaces of their own on one switch; return when all see all."""
        network = NamespaceNetwork(self.nodes)
        self.closing.callback(network.take_down)
        self.closing.callback(self.cluster.take_down)  # first, or a namespace would outlive its name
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
        """Start the agents on the loopback interface of one new namespace; return when all see all."""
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
        self.closing.callback(self.cluster.take_down)  # first: a disk in use is not unmounted
        self.cluster.start(self.nodes)
        self._started(f"on loopback, {chosen} with its data on a disk of {size_kib} KiB")
        return self.cluster.agent(chosen), disk

    def _started(self, where: str) -> None:
        self.run_log.add_step(f"{self.nodes} agents started {where}; all see all")

    # --- choosing and asking --------------------------------------------------------------------

    @property
    def agents(self) -> Sequence[AgentProcess]:
        """All that were started."""
        return self.cluster.agents

    def draw(self) -> AgentProcess:
        """Choose who is hit."""
        return self.rng.choice(self.agents)

    def others(self, *agents: AgentProcess) -> list[AgentProcess]:
        """Return everybody else."""
        return [agent for agent in self.agents if agent not in agents]

    @property
    def failed_within_s(self) -> float:
        """The promise for this size: suspicion grows with the logarithm, as in `protocol.swim.detector.suspicion`."""
        return FAILED_WITHIN_S * max(1.0, log10(self.nodes))

    # --- promises -------------------------------------------------------------------------------

    def expect_status(self, agent: AgentProcess, status: str, within_s: float) -> None:
        seers = [other.name for other in self.others(agent)]
        wanted = {seer: {agent.name: status} for seer in seers}
        self.run_log.expect(
            f"{agent.name} is {status} on all others",
            lambda: status_differs(self.cluster.views(*seers), wanted),
            within_s,
        )

    def expect_all_alive(self, within_s: float) -> None:
        alive = {agent.name: "alive" for agent in self.agents}
        self.expect_statuses("all are alive on all", {agent.name: alive for agent in self.agents}, within_s)

    def expect_statuses(self, promise: str, wanted: dict[str, Statuses], within_s: float) -> None:
        """Wait until certain agents show certain members in certain statuses."""
        self.run_log.expect(promise, lambda: status_differs(self.cluster.views(*wanted), wanted), within_s)

    def expect_same_self(self, before: Row, within_s: float) -> None:
        """Wait until all show a member with the id it had `before`, and a higher incarnation.

        A member that restarts before it is suspected is alive all the while, so only the incarnation shows the restart.
        """
        self.run_log.expect(
            f"{before['name']} has the id it had, and a higher incarnation",
            lambda: other_self(self.cluster.views(), before),
            within_s,
        )

    def expect_one_view(self) -> None:
        """Wait until all list the same, and by Nomad's route too."""
        self.run_log.expect("all list the same", lambda: views_differ(self.cluster.views()), SETTLED_WITHIN_S)
        self.run_log.expect("Nomad's route lists the same", self._dialect_findings, SETTLED_WITHIN_S)

    def _dialect_findings(self) -> list[Finding]:
        return [
            finding
            for agent in self.agents
            for finding in dialects_differ(agent.name, agent.view(), agent.get("/v1/agent/members"))
        ]

    def check_nobody_failed(self, promise: str, *but: AgentProcess) -> None:
        """Check in all logs that no member was declared failed, but for those named."""
        names = {agent.name for agent in but}
        self.check_verdicts(promise, lambda _, subject: subject in names)

    def check_verdicts(self, promise: str, may_fail: Callable[[str, str], bool]) -> None:
        """Check in all logs which agent declared which member failed."""
        self.run_log.check(promise, wrongly_failed(self.cluster.histories(), may_fail))

    def count_changes(self) -> None:
        """Count events in the logs, so that a run that reached nothing shows it."""
        for event in ("member-suspect", "member-failed", "member-restart", "member-leave"):
            self.run_log.count(event, sum(len(agent.history(event)) for agent in self.agents))


@contextmanager
def open_environment(
    directory: Path, nodes: int, duration_s: float, seed: int, run_log: RunLog
) -> Iterator[Environment]:
    """Return an empty environment, and take down all that was put on it; an impatient second Ctrl-C does not stop that.

    The directory goes too, unless a promise was broken: then the agents' logs in it are wanted.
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
