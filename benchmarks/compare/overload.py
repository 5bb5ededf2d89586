"""The stages in which agents lack CPU time: a starved member, a starved seed, and a cluster that outgrows its host.

They run only for Shoal and its previous release. No agent serves HTTP, and none ever fails, so every alarm is false.
Alarms are counted once per observer. A wait that times out is recorded as its limit, and counted as `stuck`.
"""

import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager

from shoal.benchmarks.compare.cluster import ProductCluster, open_cluster
from shoal.benchmarks.compare.cpu_limit import CpuLimit
from shoal.benchmarks.compare.events import ObservedStatus
from shoal.benchmarks.compare.faults import BATCH, BOOT_POLL_S
from shoal.benchmarks.compare.lifecycle import ComparisonScale, LifecycleResult, Report
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.compare.row import GROWTH, STARVED, STARVED_SEED
from shoal.benchmarks.process_cost import read_cpu_s

POLL_S = 0.1


class _Overload:
    """One cluster, on which one stage runs."""

    def __init__(self, cluster: ProductCluster, scale: ComparisonScale, report: Report) -> None:
        self._cluster = cluster
        self._reader = cluster.log_reader
        self._scale = scale
        self._report = report
        self.readings: dict[str, float] = {"stuck": 0}
        self.notes: list[str] = []

    def grow(self) -> None:
        """Start the agents in batches, as fast as they come up."""
        with self._measuring():
            self._start_seed()
            self._form(BATCH, self._scale.growth_max_s)

    def starve_member(self, limit: CpuLimit, millicores: int) -> None:
        """Limit the last agent of a settled cluster, and pause it once."""
        scale = self._scale
        self._start_seed()
        if not self._form(BATCH, scale.form_max_s):
            raise ClusterBroke(f"the cluster had not formed after {scale.form_max_s:g} s")
        self._reader.read_for(scale.settle_s)

        name = self._cluster.names[-1]
        process = self._cluster.nodes[name]
        self._report(f"limiting {name} to {millicores}m, and pausing it for {scale.starved_pause_s:g} s")
        with limit.applied(process.pid, millicores), self._measuring():
            self._reader.read_for(scale.pause_s)
            process.send_signal(signal.SIGSTOP)
            self._reader.read_for(scale.starved_pause_s)
            process.send_signal(signal.SIGCONT)
            self._time_catching_up(name, scale.catch_up_max_s)

    def starve_seed(self, limit: CpuLimit, millicores: int) -> None:
        """Limit the seed once it has started, and start all other agents at once."""
        scale = self._scale
        seed = self._start_seed()
        self._reader.read_for(scale.pause_s)
        with limit.applied(self._cluster.nodes[seed].pid, millicores), self._measuring():
            began_at = time.monotonic()
            self._form(len(self._cluster.names), scale.form_max_s)
            self._time_catching_up(seed, scale.form_max_s, began_at)

    def _start_seed(self) -> str:
        seed = self._cluster.names[0]
        self._cluster.start_nodes([seed], BOOT_POLL_S)
        return seed

    def _form(self, batch_size: int, limit_s: float) -> bool:
        """Start the agents other than the seed, and time it until all list each other. Return whether they do."""
        cluster = self._cluster
        names = cluster.names
        self._report(f"starting {len(names)}")
        began_at = time.monotonic()
        deadline = began_at + limit_s
        try:
            for index in range(1, len(names), batch_size):
                cluster.start_nodes(names[index : index + batch_size], BOOT_POLL_S, deadline - time.monotonic())
        except ClusterBroke:
            if time.monotonic() < deadline:  # an agent has exited
                raise
        is_formed = self._reader.read_until(lambda: cluster.events.all_list(names, names), deadline - time.monotonic())
        self.readings["form"] = min(time.monotonic() - began_at, limit_s)
        if not is_formed:
            self._record_timeout(f"not formed after {limit_s:g} s, with {len(cluster.up)} of {len(names)} listening")
        return is_formed

    def _time_catching_up(self, name: str, limit_s: float, since: float | None = None) -> None:
        """Time it until an agent's socket queue is empty and nobody suspects it. A prompt relapse restarts the wait."""
        cluster = self._cluster
        since = time.monotonic() if since is None else since

        def is_doubted() -> bool:
            return cluster.events.is_doubted(name)

        def is_caught_up() -> bool:
            return not is_doubted() and not cluster.read_queue_size(name)

        deadline = since + limit_s
        while self._reader.read_until(is_caught_up, deadline - time.monotonic(), POLL_S):
            took_s = time.monotonic() - since
            has_relapsed = self._reader.read_until(is_doubted, self._scale.aftermath_s, POLL_S)
            if not has_relapsed:
                self.readings["caught_up"] = took_s
                return
        self.readings["caught_up"] = limit_s
        queued = cluster.read_queue_size(name)
        self._record_timeout(f"{name} had not caught up after {limit_s:g} s, with {queued:,} bytes in its socket")

    def _record_timeout(self, note: str) -> None:
        self.readings["stuck"] = 1
        self.notes.append(note)

    @contextmanager
    def _measuring(self) -> Iterator[None]:
        """Record the CPU time of all agents, and their alarms, during the block."""
        began_at = time.monotonic()
        cpu_before_s = self._read_cpu_s()
        yield
        self.readings["cpu"] = self._read_cpu_s() - cpu_before_s
        statuses = [alarm.status for alarm in self._cluster.events.false_alarms if alarm.at >= began_at]
        self.readings["suspect"] = statuses.count(ObservedStatus.SUSPECT)
        self.readings["failed"] = statuses.count(ObservedStatus.FAILED)

    def _read_cpu_s(self) -> float:
        return sum(read_cpu_s(node.pid) for node in self._cluster.nodes.values())


def run_overload(
    stage: str, product: Shoal, node_count: int, millicores: int, scale: ComparisonScale, report: Report
) -> LifecycleResult:
    """Run one of the stages on a new cluster.

    Raises:
        ClusterBroke: an agent exited, the cluster of a starved member did not form, or the limit was not permitted.
    """
    product = product.without_api()
    try:
        if stage == GROWTH:
            with open_cluster(product, node_count) as cluster:
                overload = _Overload(cluster, scale, report)
                overload.grow()
        else:
            with CpuLimit() as limit, open_cluster(product, node_count) as cluster:
                overload = _Overload(cluster, scale, report)
                starve = {STARVED: overload.starve_member, STARVED_SEED: overload.starve_seed}[stage]
                starve(limit, millicores)
    except OSError as error:
        raise ClusterBroke(str(error)) from None
    report(", ".join(f"{key} {round(value, 2):g}" for key, value in overload.readings.items()))
    readings = {f"{stage}_{key}": value for key, value in overload.readings.items()}
    return LifecycleResult(notes=overload.notes, rounds=[readings])
