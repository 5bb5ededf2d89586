"""Take the workers of asyncio_pool.py through a split, a crash, a scale-out and a deploy. Use `pytest -s`."""

import trio
from asyncio_pool import JOBS, worker

from shoal.testing import Simulation, simulate


async def bad_day(sim: Simulation) -> None:
    """Check after each fault how many owners the jobs have."""
    jobs_of: dict[str, list[str]] = {}

    def owned() -> list[str]:
        return sorted(job for machine in sim.machines() if machine.is_running for job in jobs_of[machine.name])

    sim.run_asyncio(lambda cluster: worker(cluster, jobs_of.__setitem__))
    await trio.sleep(5)
    assert owned() == sorted(JOBS)

    await sim.split("b")
    await trio.sleep(20)
    assert owned() == sorted(2 * JOBS)  # each side runs every job, so jobs must be safe to run twice
    await sim.heal()
    await trio.sleep(15)

    await sim.crash("a1")
    await trio.sleep(10)
    assert owned() == sorted(JOBS)

    added = await sim.add(3, zone="b")
    await trio.sleep(10)
    assert owned() == sorted(JOBS)
    assert any(jobs_of[machine.name] for machine in added)


def test_jobs_have_two_owners_during_a_split() -> None:
    """The table also shows for how long clients were sent to the wrong workers."""
    result = simulate(bad_day, {"a": 3, "b": 2}, latency="10ms")
    print(result)
    assert result.false_verdicts == 0
    assert not any(fault.ongoing or fault.unmeasured for fault in result.faults)


async def deploy(sim: Simulation) -> int:
    """Restart the first worker, and return for how many seconds some worker ran every job."""
    job_counts: list[int] = []
    sim.run_asyncio(lambda cluster: worker(cluster, lambda _, jobs: job_counts.append(len(jobs))))
    await trio.sleep(5)
    await sim.restart("n1", handles_sigterm=False)  # the program has no signal handler
    await trio.sleep(40)
    return job_counts.count(len(JOBS))


def test_first_worker_needs_seeds_to_restart() -> None:
    """Simulate the nodes as `main` configures them. A worker that is the only seed has nobody to ask."""
    assert simulate(deploy, 3, profile="local", is_temporary=True, seeds=["n1", "n2"]).value == 0
    assert simulate(deploy, 3, profile="local", is_temporary=True, seeds=["n1"]).value > 0
