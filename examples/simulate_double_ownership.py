"""Can a job of the pool in worker_pool.py have two owners? During a split it can, so jobs must be safe to run twice."""

from collections import defaultdict

import trio

import shoal
from shoal.ring import Ring
from shoal.testing import Simulation, simulate

JOBS = [f"job {number}" for number in range(12)]


async def split_the_pool(sim: Simulation) -> None:
    """Record who runs each job in each second, and split the pool from second 10 to second 40."""
    runs: dict[tuple[int, str], set[str]] = defaultdict(set)

    async def worker(node: shoal.Node) -> None:
        ring = Ring(node)
        while True:
            for job in JOBS:
                if ring.owner(job).name == node.local.name:
                    runs[round(sim.now), job].add(node.local.name)
            await trio.sleep(1)

    sim.run(worker)
    await trio.sleep(10)
    await sim.split("b")
    await trio.sleep(30)
    await sim.heal()
    await trio.sleep(20)
    seconds = [second for (second, _), owners in runs.items() if len(owners) > 1]
    print(f"Jobs had two owners from second {min(seconds)} to second {max(seconds)}.\n")


print(simulate(split_the_pool, {"a": 3, "b": 2}))
