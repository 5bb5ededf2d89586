"""Measure the startup cost of `shoal up`, relative to the reference kernel in the same run.

Instructions cannot be counted across processes, so this uses CPU and wall time. Background load can only increase
those, so the minimum of several samples is used, for both the startup and the reference.
"""

from shoal.benchmarks.check.measurement import Ratios
from shoal.benchmarks.micro.kernel import make_calls, time_calls
from shoal.benchmarks.micro.kernel_list import REFERENCE
from shoal.benchmarks.micro.subjects.up import start_cluster
from shoal.benchmarks.progress import Progress

STARTS = 5
"""Five samples tolerate a start that is delayed by background load."""
NODES = 10
"""Twice as many as `make up` starts, so that contention shows in the time."""
CPU, TIME = "shoal up: CPU of a node until it listens", "shoal up: time until 10 nodes listen"


def measure_start(starts: int = STARTS, nodes: int = NODES) -> Ratios:
    """Start and stop the given number of clusters, one at a time.

    Raises:
        ExpectationFailed: a node did not start listening within a minute.
    """
    progress = Progress("check")
    reference = REFERENCE.prepare()(REFERENCE.count)
    make_calls(reference)
    reference_us, cpu_us, took_us = [], [], []
    for number in range(1, starts + 1):
        progress.report(f"shoal up --nodes {nodes}, {number} of {starts}")
        reference_us.append(time_calls(reference))
        start = start_cluster(nodes)
        cpu_us.append(min(start.cpu_s) * 1e6)
        took_us.append(start.took_s * 1e6)
    return {CPU: min(cpu_us) / min(reference_us), TIME: min(took_us) / min(reference_us)}
