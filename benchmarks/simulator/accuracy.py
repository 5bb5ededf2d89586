"""Compares the simulator's detection times with those of real agents, for examples/simulate_zone_loss.py.

The real network has no added latency, so the simulation runs both with and without it.
"""

import time
from collections.abc import Iterator
from contextlib import ExitStack
from datetime import datetime
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import trio

from shoal.benchmarks.figure import Figure, figure
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside
from shoal.testing import Simulation, simulate

ZONE_SIZE = 4
HOST_COUNT = 3 * ZONE_SIZE
HOST_TIMEOUT = "10s"
SETTLE_S = 15.0
OUTAGE_S = 30.0

Times = tuple[float, float]
"""Seconds from the power cut until the first and the last verdict."""


def measure_agents() -> Times:
    """Start a cluster with one namespace for each agent, and cut the power of its last third."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(TemporaryDirectory(prefix="shoal-")))
        network = NamespaceNetwork(HOST_COUNT)
        stack.callback(network.take_down)
        network.use_static_arp()
        cluster = Cluster(directory, ("--profile", "lan", "--host-timeout", HOST_TIMEOUT))
        stack.callback(cluster.take_down)
        for number, host in enumerate(network.hosts, 1):
            agent = cluster.make(f"n{number}")
            agent.bind = f"{address_of(number)}:7946"
            agent.run_in = agent.ask_from = partial(inside, host)
        cluster.start_made()
        time.sleep(SETTLE_S)

        survivors = cluster.agents[:-ZONE_SIZE]
        lost = cluster.agents[-ZONE_SIZE:]
        network.split(range(len(survivors) + 1, HOST_COUNT + 1))
        began = time.time()
        for agent in lost:
            agent.kill()
        time.sleep(OUTAGE_S)
        verdicts = [entry for agent in survivors for entry in agent.logged("member-failed")]
    if len(verdicts) != len(survivors) * len(lost):
        raise RuntimeError(f"expected {len(survivors) * len(lost)} verdicts, but found {len(verdicts)}")
    delays = [datetime.fromisoformat(str(entry["time"])).timestamp() - began for entry in verdicts]
    return min(delays), max(delays)


def measure_simulation(latency: str, seed: int) -> Times:
    """Do the same in the simulator."""

    async def script(sim: Simulation) -> None:
        await trio.sleep(SETTLE_S)
        await sim.power_off("c")
        await trio.sleep(OUTAGE_S)

    zones = dict.fromkeys("abc", ZONE_SIZE)
    (fault,) = simulate(script, zones, seed=seed, latency=latency, host_timeout=HOST_TIMEOUT).faults
    if fault.first_noticed is None or fault.last_noticed is None:
        raise RuntimeError(f"with seed {seed}, some nodes never noticed the loss")
    return fault.first_noticed, fault.last_noticed


def measure_accuracy(rounds: int) -> Iterator[Figure]:
    """Yield the times of the first and the last verdict, on real agents and in the simulator."""
    results = {"real agents": [measure_agents() for _ in range(rounds)]}
    for latency in ("0.5ms", "40ms"):
        results[f"simulated, {latency}"] = [measure_simulation(latency, seed) for seed in range(1, rounds + 1)]
    for title, times in results.items():
        yield figure(f"{title}: first verdict", "s", [first for first, _ in times])
        yield figure(f"{title}: last verdict", "s", [last for _, last in times])
