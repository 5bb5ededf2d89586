"""Count a settled cluster's false alarms while other processes keep every core busy."""

import sys
import time
from contextlib import ExitStack

from shoal.benchmarks.compare.cluster import open_cluster
from shoal.benchmarks.compare.events import ObservedStatus
from shoal.benchmarks.compare.lifecycle import ComparisonScale, Lifecycle, LifecycleResult, Report
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.process import Process
from shoal.simulations.machine import core_count

SPIN = (sys.executable, "-I", "-S", "-c", "while True: pass")


def run_under_load(
    product: Product, node_count: int, duration_s: float, scale: ComparisonScale, report: Report
) -> LifecycleResult:
    """Count a cluster's false alarms while one process spins on each core.

    Raises:
        ClusterBroke: a node exited unexpectedly or never started listening.
    """
    with open_cluster(product, node_count) as cluster:
        lifecycle = Lifecycle(cluster, scale, report)
        lifecycle.start()
        lifecycle.settle(scale.settle_s)
        report(f"{core_count()} spinning processes for {duration_s:g} s")
        began_at = time.monotonic()
        with ExitStack() as stack:
            for _ in range(core_count()):
                stack.enter_context(Process(SPIN, is_foreign=True))
            cluster.log_reader.read_for(duration_s)
        alarms = [alarm for alarm in cluster.events.false_alarms if alarm.at >= began_at]
        return LifecycleResult(
            {
                "hog_s": duration_s,
                "hog_suspect": float(cluster.events.count_false(ObservedStatus.SUSPECT, began_at)),
                "hog_failed": float(cluster.events.count_false(ObservedStatus.FAILED, began_at)),
                "hog_suspect_lines": float(sum(alarm.status is ObservedStatus.SUSPECT for alarm in alarms)),
                "hog_failed_lines": float(sum(alarm.status is ObservedStatus.FAILED for alarm in alarms)),
            },
            lifecycle.result.notes,
        )
