"""The cost of simulating the loss of a third of a cluster, from the start of the interpreter to its exit."""

import os
import subprocess
import sys
from collections.abc import Iterator

from shoal.benchmarks.figure import Figure, figure
from shoal.simulations.machine import ROOT

LARGE_CPU_MAX_S = 180.0
LARGE_MEMORY_MAX_MIB = 4_096

PROGRAM = """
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


def measure_speed(size: int, large_size: int) -> Iterator[Figure]:
    """Run the program once at each size."""
    cpu_s, _ = _run(size)
    yield figure(f"{size} nodes, CPU", "s", [cpu_s])
    cpu_s, memory_mib = _run(large_size)
    yield figure(f"{large_size} nodes, CPU", "s", [cpu_s], at_most=LARGE_CPU_MAX_S)
    yield figure(f"{large_size} nodes, peak RSS", "MiB", [memory_mib], at_most=LARGE_MEMORY_MAX_MIB)


def _run(size: int) -> tuple[float, float]:
    """Return the program's CPU seconds and its peak memory in MiB."""
    command = [sys.executable, "-P", "-c", PROGRAM, str(size)]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": str(ROOT)}) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status:
        raise RuntimeError(f"the simulation of {size} nodes failed")
    units_per_mib = 1 << 20 if sys.platform == "darwin" else 1 << 10
    return usage.ru_utime + usage.ru_stime, usage.ru_maxrss / units_per_mib
