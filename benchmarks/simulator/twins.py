"""The CPU time of a simulated asyncio program, relative to the same program under Trio."""

import asyncio
import gc
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial

import trio

from shoal import Node, aio
from shoal.benchmarks.figure import Figure, figure
from shoal.ring import Ring
from shoal.testing import Simulation, simulate

RATIO_MAX = 1.3
JOBS = [f"job {number}" for number in range(12)]
INTERVAL_S = 1.0
BUSY_INTERVAL_S = 0.05


def measure_twins(sizes: Sequence[int], rounds: int) -> Iterator[Figure]:
    """Alternate between the twins. The smallest cluster also runs a worker that costs more than its node."""
    _time_run(1, INTERVAL_S, is_asyncio=True)  # pays for the imports
    for size, interval_s in [*((size, INTERVAL_S) for size in sizes), (sizes[0], BUSY_INTERVAL_S)]:
        run = partial(_time_run, size, interval_s)
        ratios = [run(is_asyncio=True) / run(is_asyncio=False) for _ in range(rounds)]
        name = f"{size} workers, {1 / interval_s:g} Hz, CPU of asyncio relative to Trio"
        yield figure(name, "times", ratios, at_most=RATIO_MAX)


async def _work(sleep: Callable[[], Awaitable[None]], member: aio.Cluster | Node) -> None:
    ring = Ring(member)  # type: ignore[type-var]  # it takes either
    await member.register("worker", 80)
    while True:
        for job in JOBS:
            ring.owner(job)
        await member.instances("worker")
        await sleep()


def _time_run(size: int, interval_s: float, *, is_asyncio: bool) -> float:
    async def script(sim: Simulation) -> None:
        if is_asyncio:
            sim.run_asyncio(partial(_work, partial(asyncio.sleep, interval_s)))
        else:
            sim.run(partial(_work, partial(trio.sleep, interval_s)))
        await sim.link("n1", "n", latency="200ms")
        await trio.sleep(10)
        await sim.power_off(sim.machines()[-1])
        await trio.sleep(30)

    gc.collect()
    began = time.process_time()
    simulate(script, size, loss=0.02)
    return time.process_time() - began
