"""The four workloads: single events, queries, a steady rate and a burst, in this order on one cluster."""

import time
from collections.abc import Callable
from functools import partial
from math import ceil
from random import Random
from statistics import median

from shoal.benchmarks.compare.cluster import ProductCluster, open_cluster
from shoal.benchmarks.compare.lifecycle import ComparisonScale, Lifecycle, LifecycleResult, Report
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.messaging.client import QUERY_TIMEOUT_S, AgentClient
from shoal.benchmarks.compare.messaging.deliveries import Deliveries
from shoal.benchmarks.compare.messaging.serf_client import SerfClient
from shoal.benchmarks.compare.messaging.shoal_client import ShoalClient
from shoal.benchmarks.compare.products.product import Product

CLIENTS: dict[str, type[AgentClient]] = {"shoal": ShoalClient, "serf": SerfClient}
"""The products that have user events and queries."""
STEADY_PER_S = 200
GAP_S = (0.15, 0.35)
"""The range of the random pause before a single event or query. It spans one of Serf's gossip intervals, so that the
samples do not lock onto its phase."""
READY_MAX_S = 30.0


class Workloads:
    """One client per agent. The first one fires and asks, and each workload adds its readings to `result`."""

    def __init__(self, cluster: ProductCluster, scale: ComparisonScale, result: LifecycleResult) -> None:
        self._read_until = cluster.log_reader.read_until
        self._read_for = cluster.log_reader.read_for
        self._scale = scale
        self._result = result
        self._rng = Random(0)
        self._current = Deliveries("none", ())
        self._others = cluster.names[1:]
        self._names = cluster.names
        connect = CLIENTS[cluster.product.name]
        clients = [connect(cluster, name, self._on_delivery) for name in cluster.names]
        for client in clients:
            self._wait_for(client)
        self._sender = clients[0]

    def single_events(self) -> None:
        """Fire one event at a time into a quiet cluster."""
        self._current = Deliveries("single", self._others)
        self._result.readings["event_last"] = self._one_at_a_time(self._sender.fire, "single events")

    def queries(self) -> None:
        """Ask one query at a time. Every member responds, including the asker."""
        self._current = Deliveries("query", self._names)
        self._result.readings["query_all"] = self._one_at_a_time(self._sender.query, "queries")

    def steady(self) -> None:
        """Fire at a fixed rate. Latency counts from when an event was due, so a slow sender cannot hide its backlog."""
        record = self._current = Deliveries("steady", self._others)
        began_at = time.monotonic()
        for number in range(round(self._scale.steady_s * STEADY_PER_S)):
            due_at = began_at + number / STEADY_PER_S
            self._read_for(due_at - time.monotonic())
            self._wait_for(self._sender)
            self._sender.fire(record.next_payload(due_at))
        self._drain("the steady rate")
        latencies = record.latencies()
        self._result.readings |= {
            "steady_delivered": record.delivered_percent(),
            "steady_p99": latencies[ceil(0.99 * len(latencies)) - 1],
        }

    def burst(self) -> None:
        """Fire each event as soon as the agent has accepted the previous one."""
        record = self._current = Deliveries("burst", self._others)
        for _ in range(self._scale.burst_events):
            self._wait_for(self._sender)
            self._sender.fire(record.next_payload(time.monotonic()))
        self._drain("the burst")
        self._result.readings |= {
            "burst_delivered": record.delivered_percent(),
            "burst_ordered": record.ordered_percent(),
            "burst_time": record.duration_s(),
        }

    def _one_at_a_time(self, send: Callable[[bytes], None], what: str) -> float:
        """Return the median time until the last delivery. An incomplete sample counts as the timeout."""
        samples = []
        for _ in range(self._scale.single_samples):
            self._read_for(self._rng.uniform(*GAP_S))
            self._wait_for(self._sender)
            missing, sent_at = self._current.missing, time.monotonic()
            send(self._current.next_payload(sent_at))
            self._read_until(partial(self._is_missing_at_most, missing), QUERY_TIMEOUT_S)
            samples.append(time.monotonic() - sent_at)
        self._check(what)
        if self._current.missing:
            self._result.notes.append(f"{what}: {self._current.missing} deliveries are missing")
        return median(samples)

    def _is_missing_at_most(self, count: int) -> bool:
        return self._current.missing <= count

    def _drain(self, what: str) -> None:
        self._read_until(partial(self._is_missing_at_most, 0), self._scale.drain_s)
        self._check(what)

    def _check(self, what: str) -> None:
        if self._current.is_empty:
            raise ClusterBroke(f"{what}: nothing was delivered")
        if self._current.duplicates:
            self._result.notes.append(f"{what}: {self._current.duplicates} duplicate deliveries")

    def _wait_for(self, client: AgentClient) -> None:
        if not self._read_until(lambda: client.is_ready, READY_MAX_S):
            raise ClusterBroke(f"{client.name} did not complete a request within {READY_MAX_S:g} s")

    def _on_delivery(self, receiver: str, payload: bytes) -> None:
        self._current.record(receiver, payload, time.monotonic())


def run_events(product: Product, node_count: int, scale: ComparisonScale, report: Report) -> LifecycleResult:
    """Start a cluster in which every agent serves its API, and run the workloads.

    Raises:
        ClusterBroke: a node ended or rejected a request, or a workload delivered nothing.
    """
    with open_cluster(product.with_api(), node_count) as cluster:
        lifecycle = Lifecycle(cluster, scale, report)
        lifecycle.start()
        result = LifecycleResult(notes=lifecycle.result.notes)
        workloads = Workloads(cluster, scale, result)
        lifecycle.settle(scale.pause_s)
        for title, run in (
            (f"{scale.single_samples} single events", workloads.single_events),
            (f"{scale.single_samples} queries", workloads.queries),
            (f"{STEADY_PER_S} events a second for {scale.steady_s:g} s", workloads.steady),
            (f"a burst of {scale.burst_events:,} events", workloads.burst),
        ):
            report(title)
            run()
        return result
