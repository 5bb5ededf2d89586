"""The measured stages of a cluster's life: start, idle, kill -9, restart and leave."""

import time
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from random import Random
from statistics import mean
from typing import Self

from shoal.benchmarks.compare.cluster import ProductCluster, open_cluster
from shoal.benchmarks.compare.events import ObservedStatus
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.process_cost import read_cpu_s, read_memory_mib, read_used
from shoal.client.error import ClientError
from shoal.client.http import Client
from shoal.client.token_file import find_token
from shoal.node.transport.tcp import KEEPALIVE_S

Report = Callable[[str], None]
"""A callback that reports progress."""
STAGES = ("start", "idle", "plain", "kill", "restart", "leave")
"""The selectable stages. `plain` starts an unencrypted cluster and measures it while idle."""
READS = ("/v1/cluster/members", "/v1/agent/members", "/v1/agent/health", "/v1/agent/self", "/metrics")
"""The requests that an HTTP node serves, along with one tag change, before its memory is measured."""


@dataclass(frozen=True, slots=True)
class ComparisonScale:
    """The durations, in seconds, and sizes of a comparison."""

    settle_s: float = 12.0
    """The pause after startup, which lets retransmissions finish."""
    rest_s: float = 60.0
    """The pause before an idle window. memberlist's first push-pulls come 30 to 60 s after startup, so an earlier
    window would miss them and undercount by 60 B/s."""
    idle_s: float = 30.0
    """One period of Serf's push-pulls (below 32 nodes), so that each node does one in it."""
    watch_s: float = float(KEEPALIVE_S)
    """The idle window in which each watch connection sends exactly one TCP keepalive."""
    pause_s: float = 3.0
    """Between a restart and the leave that follows, and before the first user event."""
    hog_nodes: int = 20
    slice_s: float = 60.0
    """How long each product runs under load at a time."""
    complete_s: float = 5.0
    """A start that takes longer is late."""
    start_max_s: float = 30.0
    """The additional wait after `complete_s`. A start that exceeds it is stuck, and is recorded as the timeout."""
    detect_max_s: float = 60.0
    return_max_s: float = 30.0
    leave_max_s: float = 30.0
    single_samples: int = 30
    """The number of single events, and of queries."""
    steady_s: float = 10.0
    burst_events: int = 5_000
    drain_s: float = 30.0
    """How long to wait for missing events after the last one was fired: one period of Serf's push-pulls."""
    host_rounds: int = 12
    """The fewest dead hosts per cluster. The wait until a single victim is first missed varies by seconds."""
    fault_max_s: float = 120.0
    """The timeout for detecting a fault, and for recovering from it. At 100 nodes, Serf's push-pulls are 90 s apart."""
    quiet_s: float = 3.0
    """How long a cluster must be quiet before the next fault."""
    settle_max_s: float = 60.0
    aftermath_s: float = 8.0
    """The minimum wait for verdicts after a transient fault: Serf's shortest suspicion timeout at 100 nodes."""
    freeze_s: float = 30.0
    starved_pause_s: float = 5.0
    catch_up_max_s: float = 50.0
    form_max_s: float = 110.0
    """The timeout for forming a cluster that has a starved member or seed."""
    growth_max_s: float = 300.0
    """The timeout for forming a cluster of 160, which takes over a minute on two fast cores."""

    @classmethod
    def tiny(cls) -> Self:
        """Return the sizes for a smoke test. They allow for a node sleeping 2 s between probes."""
        return cls(
            settle_s=1.0,
            rest_s=1.0,
            idle_s=2.5,
            watch_s=2.5,
            pause_s=0.5,
            hog_nodes=3,
            slice_s=2.0,
            single_samples=3,
            steady_s=0.25,
            burst_events=100,
            drain_s=5.0,
            host_rounds=2,
            quiet_s=1.0,
            aftermath_s=1.0,
            freeze_s=2.0,
            starved_pause_s=2.5,
        )

    def with_idle(self, rest_s: float | None, idle_s: float | None) -> ComparisonScale:
        """Return a copy with the settling time and idle window overridden, if given."""
        return replace(
            self,
            rest_s=self.rest_s if rest_s is None else rest_s,
            idle_s=self.idle_s if idle_s is None else idle_s,
            watch_s=self.watch_s if idle_s is None else idle_s,
        )


@dataclass(slots=True)
class LifecycleResult:
    """The readings of one cluster."""

    readings: dict[str, float] = field(default_factory=dict)
    """Uses the keys and units defined in `row`."""
    notes: list[str] = field(default_factory=list)
    """One message for each timeout."""
    rounds: list[dict[str, float]] = field(default_factory=list)
    """Further readings, from stages that repeat on one cluster."""


class Lifecycle:
    """One cluster's life; each stage adds its readings to `result`."""

    def __init__(self, cluster: ProductCluster, scale: ComparisonScale, report: Report) -> None:
        self._cluster = cluster
        self._scale = scale
        self._report = report
        self.result = LifecycleResult()

    def start(self) -> None:
        """Start all nodes, and time convergence from when the last one listens."""
        cluster, scale = self._cluster, self._scale
        self._report(f"starting {len(cluster.names)}")
        last_at = cluster.start()
        began_at = min(node.started_at for node in cluster.nodes.values())
        limit_s = scale.complete_s + scale.start_max_s
        is_complete = cluster.log_reader.read_until(
            lambda: cluster.events.all_list(cluster.names, cluster.names), last_at + limit_s - time.monotonic()
        )
        took_s = time.monotonic() - last_at
        self.result.readings |= {
            "start": took_s if is_complete else limit_s,
            "start_exec": last_at - began_at,
            "start_late": float(not is_complete or took_s > scale.complete_s),
            "start_stuck": float(not is_complete),
        }
        if not is_complete:
            blind = [name for name in cluster.names if not cluster.events.lists(name, cluster.names)]
            self._note(
                f"{len(blind)} nodes had incomplete member lists {limit_s:g} s after startup: {', '.join(blind)}"
            )

    def settle(self, duration_s: float) -> None:
        """Wait for the startup traffic to subside."""
        self._report(f"settling for {duration_s:g} s")
        self._cluster.log_reader.read_for(duration_s)

    def use_http(self) -> None:
        """Send ordinary requests to the nodes that serve HTTP, so that they load the code that these need."""
        cluster = self._cluster
        if slowest := cluster.wait_until_ready(cluster.up):
            self._report(slowest)
        for name in filter(cluster.has_http, cluster.up):
            url = cluster.http_url(name)
            try:
                with cluster.network.inside():
                    client = Client(url, find_token(url, None, cluster.data_dir(name))[0])
                    for path in READS:
                        client.call("GET", path)
                    client.call("PUT", "/v1/cluster/tags", body={"set": {"role": "web"}})
            except ClientError as error:
                raise ClusterBroke(f"a request to {name} failed: {error}") from None

    def idle(self) -> None:
        """Measure the idle cluster's CPU, context switches, memory and packets."""
        self._report(f"idle for {self._scale.idle_s:g} s")
        with self.measuring_idle():
            self._cluster.log_reader.read_for(self._scale.idle_s)

    @contextmanager
    def measuring_idle(self) -> Iterator[None]:
        """Add the readings of `idle` for the duration of the block."""
        cluster = self._cluster
        carried, began_at = cluster.read_carried(), time.monotonic()
        before = {name: (time.monotonic(), read_used(cluster.nodes[name].pid)) for name in cluster.up}
        cpu_before_s = {name: read_cpu_s(cluster.nodes[name].pid) for name in before}  # counts threads that end
        yield
        cpu, switches = {}, {}
        for name, (then, used_then) in before.items():
            used, passed_s = read_used(cluster.nodes[name].pid), time.monotonic() - then
            cpu[name] = (read_cpu_s(cluster.nodes[name].pid) - cpu_before_s[name]) * 1e3 / passed_s
            switches[name] = used.switches_since(used_then) / passed_s
        carried_since, passed_s = cluster.read_carried(), time.monotonic() - began_at
        memory = {name: read_memory_mib(cluster.nodes[name].pid) for name in before}
        per_node = {
            "cpu": cpu,
            "switches": switches,
            "rss": {name: rss for name, (rss, _) in memory.items()},
            "pss": {name: pss for name, (_, pss) in memory.items()},
        }
        for key, values in per_node.items():
            self.result.readings |= dict(self._split(key, values))
        if cluster.network.is_private:
            node_s = passed_s * len(before)
            self.result.readings["packets"] = (carried_since.packet_count - carried.packet_count) / node_s
            self.result.readings["bytes"] = (carried_since.byte_count - carried.byte_count) / node_s

    def _split(self, key: str, values: dict[str, float]) -> Iterator[tuple[str, float]]:
        """Return the mean over all nodes and, in a mixed cluster, the means with and without HTTP."""
        yield key, mean(values.values())
        with_http = [value for name, value in values.items() if self._cluster.has_http(name)]
        if with_http:
            yield f"{key}_http", mean(with_http)
            yield f"{key}_off", mean(value for name, value in values.items() if not self._cluster.has_http(name))

    def kill(self, name: str) -> None:
        """Kill a node, and time the first suspicion and the first and last failure verdicts."""
        cluster, events = self._cluster, self._cluster.events
        self._report(f"kill -9 of {name}")
        killed_at = cluster.kill(name)
        observers, limit_s = cluster.up, self._scale.detect_max_s
        cluster.log_reader.read_until(
            lambda: len(events.first_times(ObservedStatus.FAILED, name, killed_at)) == len(observers), limit_s
        )
        suspected = events.first_times(ObservedStatus.SUSPECT, name, killed_at)
        self._add_times(
            "kill", events.first_times(ObservedStatus.FAILED, name, killed_at), killed_at, observers, limit_s
        )
        if suspected:
            suspected_s = min(suspected.values()) - killed_at
            agreed_s = self.result.readings["kill_last"] - suspected_s
            self.result.readings |= {"kill_suspect": suspected_s, "kill_agree": agreed_s}

    def restart(self, name: str) -> None:
        """Restart the killed node, and measure the time until all others list it."""
        cluster, limit_s = self._cluster, self._scale.return_max_s
        self._report(f"restart of {name}")
        others = cluster.up
        started_at, listening_at = cluster.restart(name)
        if not cluster.log_reader.read_until(lambda: cluster.events.all_list(others, [name]), limit_s):
            self._note(f"not every node listed {name} within {limit_s:g} s of its restart")
        times = cluster.events.first_times(ObservedStatus.ALIVE, name, started_at)
        seen_at = max(times.values()) if len(times) == len(others) else time.monotonic()
        self.result.readings |= {"restart": max(0.0, seen_at - listening_at), "restart_exec": seen_at - started_at}

    def leave(self, name: str) -> None:
        """Have a node leave; measure from the signal until the first and the last observer log it."""
        cluster, limit_s = self._cluster, self._scale.leave_max_s
        cluster.log_reader.read_for(self._scale.pause_s)
        self._report(f"leave of {name}")
        signalled_at = cluster.leave(name)
        observers = cluster.up
        cluster.log_reader.read_until(
            lambda: len(cluster.events.first_times(ObservedStatus.LEFT, name, signalled_at)) == len(observers), limit_s
        )
        self._add_times(
            "leave",
            cluster.events.first_times(ObservedStatus.LEFT, name, signalled_at),
            signalled_at,
            observers,
            limit_s,
        )

    def finish(self) -> None:
        """Count the false alarms over all stages."""
        self.result.readings |= {
            "false_suspect": float(self._cluster.events.count_false(ObservedStatus.SUSPECT)),
            "false_failed": float(self._cluster.events.count_false(ObservedStatus.FAILED)),
        }

    def _add_times(
        self, key: str, times: dict[str, float], since: float, observers: Collection[str], limit_s: float
    ) -> None:
        """Add the times of the first and the last observer; an observer that logged nothing counts as the limit."""
        missing = [name for name in observers if name not in times]
        if missing:
            self._note(f"{key}: {len(missing)} of {len(observers)} did not log it within {limit_s:g} s")
        last_s = limit_s if missing else max(times.values()) - since
        self.result.readings[f"{key}_first"] = min(times.values()) - since if times else limit_s
        self.result.readings[f"{key}_last"] = last_s

    def _note(self, text: str) -> None:
        self.result.notes.append(text)


def run_lifecycle(
    product: Product, node_count: int, stages: Collection[str], scale: ComparisonScale, rng: Random, report: Report
) -> LifecycleResult:
    """Run a cluster through the selected stages and their prerequisites.

    Raises:
        ClusterBroke: a node exited unexpectedly or never started listening.
    """
    victim, leaver = (f"n{number}" for number in rng.sample(range(2, node_count + 1), 2))
    with open_cluster(product, node_count) as cluster:
        lifecycle = Lifecycle(cluster, scale, report)
        lifecycle.start()
        if "idle" in stages:
            lifecycle.use_http()
        if {*stages} & {"idle", "kill", "restart", "leave"}:
            lifecycle.settle(scale.rest_s if "idle" in stages else scale.settle_s)
        if "idle" in stages:
            lifecycle.idle()
        if {"kill", "restart"} & {*stages}:
            lifecycle.kill(victim)
        if "restart" in stages:
            lifecycle.restart(victim)
        if "leave" in stages:
            lifecycle.leave(leaver)
        lifecycle.finish()
        return lifecycle.result


def run_plain(product: Product, node_count: int, scale: ComparisonScale, report: Report) -> LifecycleResult:
    """Measure the idle traffic of a cluster without encryption. Raises as `run_lifecycle`."""
    with open_cluster(product, node_count, is_encrypted=False) as cluster:
        lifecycle = Lifecycle(cluster, scale, lambda text: report(f"{text}, unencrypted"))
        lifecycle.start()
        lifecycle.settle(scale.rest_s)
        lifecycle.idle()
        wanted = {key: f"plain_{key}" for key in ("packets", "bytes")}
        readings = {wanted[key]: value for key, value in lifecycle.result.readings.items() if key in wanted}
        return LifecycleResult(readings, lifecycle.result.notes)


def run_start(product: Product, node_count: int, scale: ComparisonScale, report: Report) -> LifecycleResult:
    """Measure only the startup of a cluster. Raises as `run_lifecycle`."""
    with open_cluster(product, node_count) as cluster:
        lifecycle = Lifecycle(cluster, scale, report)
        lifecycle.start()
        wanted = {"start": "starts", "start_late": "starts_late", "start_stuck": "starts_stuck"}
        readings = {wanted[key]: value for key, value in lifecycle.result.readings.items() if key in wanted}
        return LifecycleResult(readings, lifecycle.result.notes)
