"""Restart each agent of a cluster in turn, as `systemctl restart shoal` does while `shoal.socket` holds its ports."""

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
from shoal.benchmarks.discovery.changes import VISIBLE_MAX_S
from shoal.benchmarks.discovery.load import Catalog, fill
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

    catalog: Catalog
    rate_per_s: int
    """Of each kind of lookup."""
    loss_percent: int = 0
    slow_millicores: int | None = None
    """The CPU limit of the last agent's new process."""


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


def plan_catalog(instance_count: int) -> Catalog:
    """Spread instances over the fewest agents that can hold them, rounding up so that all have equally many."""
    agent_count = max(AGENTS_MIN, ceil(instance_count / SERVICES_MAX))
    per_agent = ceil(instance_count / agent_count)
    return Catalog(agent_count, per_agent, service_count=min(SERVICE_NAME_COUNT, per_agent))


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


def restart_each(directory: Path, tree: Path, plan: Plan, progress: Progress) -> Iterator[Restart]:
    """Start a cluster of a source tree's agents, and restart each as soon as the previous one has returned."""
    catalog = plan.catalog
    with ExitStack() as stack:
        resolver = stack.enter_context(open_resolver(directory / "resolver"))
        network = stack.enter_context(closing(SwitchedNetwork(catalog.agent_count)))
        limit = stack.enter_context(CpuLimit()) if plan.slow_millicores else None
        cluster = stack.enter_context(measured_cluster(directory / "agents"))
        shoal = ActivatedAgents(cluster, tree, network, stack)

        progress.report(f"starting {catalog.agent_count} agents with {catalog.instance_count:,} instances each")
        hosts = [_make_lookups(agent, resolver, catalog) for agent in fill(shoal, catalog)]
        for lookups in hosts:
            for kind, lookup in lookups.items():
                if failure := lookup(0):
                    raise ExpectationFailed(f"{kind} fails before any restart: {failure}")
        if plan.loss_percent:
            network.namespaces.lose(plan.loss_percent)

        progress.report("all agents serve the catalog; restarting each")
        for process, lookups in zip(cluster.agents, hosts, strict=True):
            own_limit = limit if process is cluster.agents[-1] else None
            restart = _restart(cluster, process, lookups, plan, own_limit)
            progress.report(f"{process.name} {describe(restart)}")
            yield restart


def _make_lookups(agent: Agent, resolver: Resolver, catalog: Catalog) -> dict[str, Lookup]:
    """Return each kind of lookup on an agent's host. Both cycle through the services."""

    def resolve(number: int) -> str:
        # Instances have their host's address, and every host runs every service.
        return resolver.look_up(agent, service_name(number, catalog.service_count), catalog.agent_count)

    def read(number: int) -> str:
        own_instances = range(number % catalog.service_count, catalog.instance_count, catalog.service_count)
        expected = catalog.agent_count * len(own_instances)
        return read_health(agent, service_name(number, catalog.service_count), expected)

    return {"getent": resolve, "http": read}


def _restart(
    cluster: Cluster, process: AgentProcess, lookups: Mapping[str, Lookup], plan: Plan, limit: CpuLimit | None
) -> Restart:
    def has_returned() -> bool:
        cluster.check_running()
        # The client's own view decides, and not only the agent's claim to be ready.
        return _is_ready(process) and not lookups["http"](0)

    seeds = [] if process is cluster.seed else [cluster.seed.gossip]
    with ExitStack() as limited, ExitStack() as clients:
        outcomes = {kind: clients.enter_context(looking_up(one, plan.rate_per_s)) for kind, one in lookups.items()}
        time.sleep(MARGIN_S)
        stopped_at = time.monotonic()
        process.send_signal(signal.SIGTERM)
        process.wait_end(STOP_MAX_S)
        process.spawn(join=seeds)
        if limit is not None and plan.slow_millicores:
            limited.enter_context(limit.applied(process.pid, plan.slow_millicores))
        process.wait_listening()
        launch_s = time.monotonic() - stopped_at
        wait_until(f"{process.name} serves the catalog", has_returned, VISIBLE_MAX_S, poll_max_s=READY_POLL_MAX_S)
        duration_s = time.monotonic() - stopped_at
        time.sleep(MARGIN_S)
    return Restart(stopped_at, launch_s, duration_s, outcomes)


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
