"""Simulate a cluster in a child process, so that its memory is measured in isolation and freed afterward.

`python -m benchmarks.scale.subprocess` writes a line of JSON for each figure. It exits when its parent does.
"""

import json
import signal
import sys
from dataclasses import asdict
from math import sqrt
from typing import Any

from shoal.benchmarks.figure import Figure
from shoal.benchmarks.process import Process
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.scale.quantities import SETTINGS, Extent, Founds
from shoal.benchmarks.scale.simulated import QUIET_S, measure
from shoal.node.process import parent_death
from shoal.protocol.swim.sync.anti_entropy import sync_period_s

IDLE_S = 60e-6
"""The time to simulate one second of an idle node, including measuring its datagrams."""
EVENT_S = 1.2e-3
"""The time per node to simulate one change or crash among 1,000 nodes, each of which gossips it about 20 times. Larger
clusters overflow the CPU caches and take three times as long at 10,000, so this is scaled by a square root."""
LIMIT_S = 60.0
LIMIT_PER_ESTIMATE = 10.0
"""A run that exceeds its estimate by this factor is killed by a signal."""


def estimate_s(nodes: int, extent: Extent) -> float:
    """Estimate the run time for one size."""
    events = extent.changes + 2 * extent.kills_of(nodes)
    idle_s = sync_period_s(SETTINGS.sync_interval_s, nodes) + events * 2 * QUIET_S
    return nodes * (idle_s * IDLE_S + events * EVENT_S * sqrt(nodes / 1_000)) + 1.0


def measure_apart(nodes: int, extent: Extent) -> Founds:
    """Run `measure` in a child process, which exits with this one or after ten times the estimated time.

    Raises:
        RuntimeError: the simulation did not complete.
    """
    command = [sys.executable, "-m", "shoal.benchmarks.scale.subprocess", json.dumps([nodes, asdict(extent)])]
    with Process(command) as process:
        for line in process.stdout or ():
            key, found = json.loads(line)
            yield key, Figure(**found)
        process.wait()
    if process.returncode:
        raise RuntimeError(f"the simulation of {nodes:,} nodes exited with {process.returncode}")


def main(arguments: list[str]) -> int:
    """Simulate the size and extent in the JSON argument, and write a line per figure."""
    parent_death.die_with_parent()
    given: Any = json.loads(arguments[0])
    nodes, extent = int(given[0]), Extent(**given[1])
    limit_s = LIMIT_S + LIMIT_PER_ESTIMATE * estimate_s(nodes, extent)
    signal.alarm(int(limit_s))  # there is no handler, so this kills the process
    for key, found in measure(nodes, extent, Progress(f"{nodes:,} simulated nodes")):
        print(json.dumps([key, asdict(found)]), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
