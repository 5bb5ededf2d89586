"""The stages that change Shoal's settings for watch connections. They have no counterpart in the other products."""

from random import Random

from shoal.benchmarks.compare.cluster import open_cluster
from shoal.benchmarks.compare.lifecycle import ComparisonScale, Lifecycle, LifecycleResult, Report, run_lifecycle
from shoal.benchmarks.compare.products.shoal import Shoal

BATCH = 2
"""Nodes that are started together. More would wait for the CPU, which distorts network coordinates."""


def run_without_grace(node_count: int, scale: ComparisonScale, rng: Random, report: Report) -> LifecycleResult:
    """Time the detection of a crash with `--restart-grace 0`. Raises as `run_lifecycle`."""
    result = run_lifecycle(Shoal("--restart-grace", "0"), node_count, ["kill"], scale, rng, report)
    readings = {key: result.readings[key] for key in ("false_suspect", "false_failed")}
    return LifecycleResult(readings | {"no_grace_last": result.readings["kill_last"]}, result.notes)


def run_watch_cost(node_count: int, scale: ComparisonScale, report: Report) -> LifecycleResult:
    """Measure two idle clusters, with and without watch connections. Raises as `run_lifecycle`.

    They run at the same time, because idle CPU drifts by more from one minute to the next than the two differ.
    """
    with (
        open_cluster(Shoal(), node_count) as watching,
        open_cluster(Shoal("--no-watch-connections"), node_count) as plain,
    ):
        report(f"starting two clusters of {node_count}")
        first, *others = watching.names
        for names in ([first], *(others[index : index + BATCH] for index in range(0, len(others), BATCH))):
            for cluster in (watching, plain):
                cluster.start_nodes(names)
        on, off = Lifecycle(watching, scale, report), Lifecycle(plain, scale, report)
        for lifecycle in (on, off):  # one at a time is enough, since an idle node's log does not fill its pipe
            lifecycle.settle(scale.rest_s / 2)
        report(f"idle for {scale.watch_s:g} s")
        with on.measuring_idle(), off.measuring_idle():
            for cluster in (watching, plain):
                cluster.log_reader.read_for(scale.watch_s / 2)
    readings: dict[str, float] = {}
    for key in {"cpu", "bytes"} & on.result.readings.keys():
        with_watch, without = on.result.readings[key], off.result.readings[key]
        readings |= {f"watch_{key}": with_watch, f"no_watch_{key}": without, f"watch_{key}_ratio": with_watch / without}
    return LifecycleResult(readings)
