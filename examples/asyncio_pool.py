"""An asyncio worker pool. test_asyncio_pool.py runs the same `worker` on simulated machines.

    shoal keys new cluster.key
    python examples/asyncio_pool.py 7946 127.0.0.1:7946 127.0.0.1:7947   # a worker's own port, and then the seeds
    python examples/asyncio_pool.py 7947 127.0.0.1:7946 127.0.0.1:7947

Every worker has the same seeds, including the first. A temporary node remembers no peers, so without seeds a restarted
worker would run every job until the others found it.
"""

import asyncio
import sys
from collections.abc import Callable
from contextlib import suppress

import shoal
from shoal import aio
from shoal.ring import Ring

JOBS = [f"job {number}" for number in range(12)]


async def worker(cluster: aio.Cluster, run_jobs: Callable[[str, list[str]], None]) -> None:
    """Run the jobs that this worker owns, once a second."""
    with suppress(TimeoutError):  # no seed is running, so this is the first worker
        await cluster.joined(timeout=5)
    await cluster.register("worker")
    ring = Ring(cluster)
    while True:
        run_jobs(cluster.local.name, [job for job in JOBS if ring.owner(job).is_local])
        await asyncio.sleep(1)


def print_jobs(name: str, jobs: list[str]) -> None:
    """Stand in for real work."""
    print(f"{name}: {', '.join(jobs) or 'nothing'}", flush=True)


async def main(port: str, *seeds: str) -> None:
    """Run one worker as a real process."""
    config = shoal.Config.local(name="worker", bind=f"127.0.0.1:{port}", join=list(seeds), key_file="cluster.key")
    async with aio.Cluster(config, is_temporary=True) as cluster:
        await worker(cluster, print_jobs)


if __name__ == "__main__":
    if not sys.argv[2:]:
        sys.exit(__doc__)
    with suppress(KeyboardInterrupt):
        asyncio.run(main(*sys.argv[1:]))
