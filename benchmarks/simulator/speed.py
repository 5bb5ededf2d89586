"""The cost of simulating the loss of a third of a cluster, from the start of the interpreter to its exit."""

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory

from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.release import trees_with_release

RELEASE = "0.4.0"
CPU_SHARE_MAX = 0.25
LARGE_CPU_MAX_S = 180.0
LARGE_MEMORY_MAX_MIB = 4_096

CURRENT = """
import sys, trio
from shoal.testing import simulate

async def script(sim):
    for machine in sim.machines():
        await machine.node.register("web", 8080)
    await trio.sleep(5)
    await sim.power_off("c")
    await trio.sleep(30)
    assert len((await sim["a1"].dig("web.service.consul")).records) == len(sim.machines("a", "b"))

size = int(sys.argv[1])
third = size // 3
simulate(script, {"a": size - 2 * third, "b": third, "c": third}, latency="40ms", host_timeout="10s")
"""
RELEASED = """
import sys, trio
from shoal.simulations.operations import simulate

async def script(cluster):
    await trio.sleep(5)
    for machine in cluster.machines[-(size // 3):]:
        await machine.lose()
    await trio.sleep(30)
    assert len((await cluster["n1"].dig("web.service.consul")).records) == len(cluster.running)

size = int(sys.argv[1])
simulate(script, size, host_timeout="10s")
"""
"""That release has no zones. It registers `web` and one more service on each machine by itself."""


def measure_speed(size: int, large_size: int) -> Iterator[Figure]:
    """Run the script once with each version, and once with a large cluster."""
    with TemporaryDirectory(prefix="shoal-") as directory:
        trees = trees_with_release(RELEASE, Path(directory))
        at_most = None
        if RELEASE in trees:
            released_s, _ = _run(RELEASED, trees[RELEASE], size)
            at_most = CPU_SHARE_MAX * released_s
            yield figure(f"{size} nodes, CPU of {RELEASE}", "s", [released_s])
    cpu_s, _ = _run(CURRENT, trees["shoal"], size)
    yield figure(f"{size} nodes, CPU", "s", [cpu_s], at_most=at_most)
    cpu_s, memory_mib = _run(CURRENT, trees["shoal"], large_size)
    yield figure(f"{large_size} nodes, CPU", "s", [cpu_s], at_most=LARGE_CPU_MAX_S)
    yield figure(f"{large_size} nodes, peak RSS", "MiB", [memory_mib], at_most=LARGE_MEMORY_MAX_MIB)


def _run(program: str, tree: Path, size: int) -> tuple[float, float]:
    """Return a program's CPU seconds and its peak memory in MiB."""
    command = [sys.executable, "-P", "-c", program, str(size)]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(tree)}) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise RuntimeError(f"the simulation of {size} nodes failed")
    units_per_mib = 1 << 20 if sys.platform == "darwin" else 1 << 10
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / units_per_mib
