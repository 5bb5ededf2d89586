"""Workers that divide jobs among themselves without a queue, by hashing each job to a live member.

    shoal keys new cluster.key
    python examples/worker_pool.py 7946 127.0.0.1:7946 127.0.0.1:7947   # a worker's own port, and then the seeds
    python examples/worker_pool.py 7947 127.0.0.1:7946 127.0.0.1:7947

Every worker has the same seeds, including the first. A temporary node remembers no peers, so without seeds a restarted
worker would run every job until the others found it.

Stop a worker with Ctrl-C or kill -9, and the others take over its jobs. While membership is changing, two workers can
both own a job, so jobs must be safe to run twice.
"""

import sys
import time
from contextlib import suppress

import shoal
from shoal import blocking
from shoal.ring import Ring

JOBS = [f"job {number}" for number in range(12)]


def main(port: str, *seeds: str) -> None:
    """Print the jobs that this worker owns, once a second."""
    config = shoal.Config.local(
        name="worker",
        bind=f"127.0.0.1:{port}",
        join=list(seeds),
        key_file="cluster.key",
        tags={"role": "worker"},
        restart_grace=0,  # take over a crashed worker's jobs without waiting for it to restart
    )
    with blocking.Cluster(config, is_temporary=True) as cluster:
        with suppress(TimeoutError):  # no seed is running, so this is the first worker
            cluster.joined(timeout=5)
        ring = Ring(cluster, tags={"role": "worker"})
        while True:
            mine = [job for job in JOBS if ring.owner(job).is_local]
            print(f"{cluster.local.name}: {', '.join(mine) or 'nothing'}", flush=True)
            time.sleep(1)


if __name__ == "__main__":
    if not sys.argv[2:]:
        sys.exit(__doc__)
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
