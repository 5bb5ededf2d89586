"""Restart the agents of a cluster in turn, as `systemctl restart shoal` does while `shoal.socket` holds its ports."""

import os
import signal
import socket
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial
from math import ceil
from pathlib import Path

from shoal.benchmarks.compare.cpu_limit import CpuLimit
from shoal.benchmarks.compare.network import SwitchedNetwork
from shoal.benchmarks.discovery.agents import SERVICE_NAME_COUNT, Agent, Api, ShoalAgents, service_name
from shoal.benchmarks.discovery.changes import VISIBLE_MAX_S, wait_for_count
from shoal.benchmarks.discovery.load import ALL_CHECKS, Catalog, wait_until_quiet, write_definitions
from shoal.benchmarks.process_cost import read_cpu_s
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.restart.clients import (
    NAME_SERVER,
    Lookup,
    Outcome,
    Resolver,
    looking_up,
    open_resolver,
    read_health,
)
from shoal.protocol.catalog.bounds import SERVICES_MAX
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed, wait_until
from shoal.simulations.processes.cluster import Cluster, measured_cluster

AGENTS_MIN = 2
"""A restarted agent needs a peer from which to load the catalog."""
RECEIVE_BUFFER_BYTES = 2**20
"""`ReceiveBuffer` in shoal.socket."""
STOP_MAX_S = 15.0
"""`TimeoutStopSec` in shoal.service."""
MARGIN_S = 0.5
"""Lookups begin this long before the stop signal, and continue this long after the agent has returned."""
READY_POLL_MAX_S = 0.25


@dataclass(frozen=True, slots=True)
class Plan:
    """The settings of a run."""

    instance_counts: Sequence[int]
    """The instances of each agent."""
    rate_per_s: int
    """Of each kind of lookup."""
    loss_percent: int = 0
    slow_millicores: int | None = None
    """The CPU limit of the last agent's new process."""
    restarts_only_last: bool = False

    @property
    def service_count(self) -> int:
        """The number of services. Each has at least one instance."""
        return min(SERVICE_NAME_COUNT, max(self.instance_counts))

    def count_instances(self, service: int) -> list[int]:
        """Return how many instances of a service each agent has."""
        return [len(range(service, count, self.service_count)) for count in self.instance_counts]


@dataclass(frozen=True, slots=True)
class CpuTimes:
    """The CPU seconds of a restart."""

    stop_s: float
    """Of the old process, from the stop signal until its exit."""
    launch_s: float
    """Of the new process until it listened. That includes restoring its own instances."""
    load_s: float
    """From then until it served the catalog."""


@dataclass(frozen=True, slots=True)
class Restart:
    """What happened on one host."""

    stopped_at: float
    """The monotonic time of the stop signal."""
    launch_s: float
    """From the stop signal until the new process listened. Until then, only the held sockets keep lookups waiting."""
    duration_s: float
    """From the stop signal until the agent was ready and served a whole service."""
    outcomes: Mapping[str, Sequence[Outcome]]
    """By the kind of lookup."""
    cpu: CpuTimes


def spread_instances(instance_count: int, own_count: int | None = None) -> list[int]:
    """Return the instances of each agent: the last has `own_count`, and the fewest possible agents share the rest."""
    own = [] if own_count is None else [own_count]
    shared_count = instance_count - sum(own)
    agent_count = max(AGENTS_MIN - len(own), ceil(shared_count / SERVICES_MAX))
    return [len(range(number, shared_count, agent_count)) for number in range(agent_count)] + own


class ActivatedAgents(ShoalAgents):
    """Agents with a network each, whose DNS and HTTP sockets stay open until an exit stack closes."""

    def __init__(self, cluster: Cluster, tree: Path, network: SwitchedNetwork, stack: ExitStack) -> None:
        super().__init__(cluster, tree)
        self._network = network
        self._stack = stack

    def make(self, *options: str) -> AgentProcess:
        process = super().make("--dns", "{}:{}".format(*NAME_SERVER), *options)
        number = len(self.cluster.agents)
        process.bind = process.bind.replace("127.0.0.1", self._network.host(number))
        process.run_in = process.ask_from = partial(self._network.inside, number)
        with process.run_in():
            datagrams = self._stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            datagrams.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, RECEIVE_BUFFER_BYTES)
            datagrams.bind(NAME_SERVER)
            tcp_ports = (NAME_SERVER[1], _http_port(process), self._ports[process.name])
            process.sockets = [datagrams, *map(self._listen, tcp_ports)]
        return process

    def _listen(self, port: int) -> socket.socket:
        return self._stack.enter_context(socket.create_server(("127.0.0.1", port), backlog=socket.SOMAXCONN))


class Rollout:
    """A cluster of one source tree's agents, which runs until an exit stack closes."""

    def __init__(self, directory: Path, tree: Path, plan: Plan, progress: Progress, stack: ExitStack) -> None:
        directory.mkdir()
        resolver = stack.enter_context(open_resolver(directory / "resolver"))
        network = stack.enter_context(closing(SwitchedNetwork(len(plan.instance_counts))))
        self._plan = plan
        self._progress = progress
        self._limit = stack.enter_context(CpuLimit()) if plan.slow_millicores else None
        self._cluster = stack.enter_context(measured_cluster(directory / "agents"))
        self._shoal = ActivatedAgents(self._cluster, tree, network, stack)

        progress.report(f"starting agents with {', '.join(map(str, plan.instance_counts))} instances")
        self._hosts = [_make_lookups(agent, resolver, plan) for agent in self._fill()]
        for lookups in self._hosts:
            for kind, lookup in lookups.items():
                if failure := lookup(0):
                    raise ExpectationFailed(f"{kind} fails before any restart: {failure}")
        if plan.loss_percent:
            network.namespaces.lose(plan.loss_percent)

    def _fill(self) -> list[Agent]:
        plan = self._plan
        for number, count in enumerate(plan.instance_counts):
            definitions = self._cluster.directory / f"conf-{number}.d"
            write_definitions(definitions, Catalog(1, count, service_count=plan.service_count))
            self._shoal.make("--config-dir", str(definitions))
        agents = self._shoal.start()
        wait_until_quiet(agents)
        for agent in agents:
            with closing(Api(agent.port, agent.enter)) as api:
                wait_for_count(api, ALL_CHECKS, sum(plan.instance_counts))
        return agents

    def run_round(self) -> Iterator[Restart]:
        """Restart each agent as soon as the previous one has returned, and wait until the cluster is quiet again."""
        processes = self._cluster.agents
        for process, lookups in zip(processes, self._hosts, strict=True):
            is_last = process is processes[-1]
            if is_last or not self._plan.restarts_only_last:
                restart = _restart(self._cluster, process, lookups, self._plan, self._limit if is_last else None)
                self._progress.report(f"{process.name} {describe(restart)}")
                yield restart
        wait_until_quiet([self._shoal.describe(process) for process in processes])


def _make_lookups(agent: Agent, resolver: Resolver, plan: Plan) -> dict[str, Lookup]:
    """Return each kind of lookup on an agent's host. Both cycle through the services."""

    def resolve(number: int) -> str:
        service = number % plan.service_count
        host_count = sum(map(bool, plan.count_instances(service)))  # instances have their host's address
        return resolver.look_up(agent, service_name(service), host_count)

    def read(number: int) -> str:
        service = number % plan.service_count
        return read_health(agent, service_name(service), sum(plan.count_instances(service)))

    return {"getent": resolve, "http": read}


def _restart(
    cluster: Cluster, process: AgentProcess, lookups: Mapping[str, Lookup], plan: Plan, limit: CpuLimit | None
) -> Restart:
    def has_returned() -> bool:
        cluster.check_running()
        # The client's own view decides, and not only the agent's claim to be ready. The agent holds this read during
        # the load, so the response marks its end more exactly than polling does.
        return not lookups["http"](0) and _is_ready(process)

    seeds = [] if process is cluster.seed else [cluster.seed.gossip]
    with ExitStack() as limited, ExitStack() as clients:
        outcomes = {kind: clients.enter_context(looking_up(one, plan.rate_per_s)) for kind, one in lookups.items()}
        time.sleep(MARGIN_S)
        stopped_at = time.monotonic()
        stop_cpu_s = _stop(process)
        process.spawn(join=seeds)
        if limit is not None and plan.slow_millicores:
            limited.enter_context(limit.applied(process.pid, plan.slow_millicores))
        process.wait_listening()
        launch_s = time.monotonic() - stopped_at
        launch_cpu_s = read_cpu_s(process.pid)
        wait_until(f"{process.name} serves the catalog", has_returned, VISIBLE_MAX_S, poll_max_s=READY_POLL_MAX_S)
        duration_s = time.monotonic() - stopped_at
        load_cpu_s = read_cpu_s(process.pid) - launch_cpu_s
        time.sleep(MARGIN_S)
    return Restart(stopped_at, launch_s, duration_s, outcomes, CpuTimes(stop_cpu_s, launch_cpu_s, load_cpu_s))


def _stop(process: AgentProcess) -> float:
    """Stop an agent, and return the CPU seconds that this took."""

    def has_exited() -> bool:
        # This leaves a zombie, whose CPU clock can still be read.
        return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None

    before_s = read_cpu_s(process.pid)
    process.send_signal(signal.SIGTERM)
    wait_until(f"{process.name} exits", has_exited, STOP_MAX_S)
    after_s = read_cpu_s(process.pid)
    process.wait_end()
    return after_s - before_s


def _is_ready(process: AgentProcess) -> bool:
    with closing(Api(_http_port(process), process.ask_from)) as api:
        return api.request("GET", "/readyz").status == 200


def _http_port(process: AgentProcess) -> int:
    return int(process.http_bind.rpartition(":")[2])


def describe(restart: Restart) -> str:
    """Return a line that says how many lookups failed, why, and when, in seconds since the stop signal."""
    parts = [f"listened after {restart.launch_s:.1f} s, and returned after {restart.duration_s:.1f} s"]
    for kind, outcomes in restart.outcomes.items():
        failed = [one for one in outcomes if one.failure]
        longest_s = max(one.wait_s for one in outcomes)
        part = f"{kind}: {len(failed)} of {len(outcomes)} failed, longest wait {longest_s:.1f} s"
        if failed:
            counts = Counter(one.failure for one in failed)
            reasons = ", ".join(f"{count} x {reason}" for reason, count in counts.items())
            first_s = failed[0].due_at - restart.stopped_at
            last_s = failed[-1].due_at - restart.stopped_at
            part += f" ({reasons}, started at {first_s:.1f} to {last_s:.1f} s)"
        parts.append(part)
    return "; ".join(parts)
