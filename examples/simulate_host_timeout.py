"""Which host timeout rides out this network's outages, and how long does a dead host then stay in lookups?"""

import trio

from shoal.testing import Simulation, simulate

OUTAGES_S = (3, 8, 14)


async def flaky_network(sim: Simulation) -> None:
    """Cut one machine off for each of the outages, and then lose another for good."""
    for machine in sim.machines():
        await machine.node.register("web", 80)
    for outage_s in OUTAGES_S:
        await trio.sleep(20)
        await sim.split(sim.random.choice(sim.machines()))
        await trio.sleep(outage_s)
        await sim.heal()
    await trio.sleep(20)
    await sim.power_off("n1")
    await trio.sleep(40)


print("host timeout  outages taken for failures  dead host listed for")
for timeout in ("4s", "10s", "20s"):
    result = simulate(flaky_network, 8, latency="5ms", jitter="4ms", loss=0.02, host_timeout=timeout)
    *outages, death = result.faults
    mistaken = sum(fault.declared_failed > 0 for fault in outages if fault.description.startswith("split"))
    print(f"{timeout:>12}  {mistaken:>21} of {len(OUTAGES_S)}  {death.stale_lookups:>18.1f} s")
