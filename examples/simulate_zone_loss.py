"""What do clients see when one of three zones loses power?

    python examples/simulate_zone_loss.py       # 60 machines
    python examples/simulate_zone_loss.py 4     # 4 in each zone

It prints a table, and writes a timeline to zone_loss.html.
"""

import sys

import trio

from shoal.testing import Simulation, simulate

ZONE_SIZE = int(sys.argv[1]) if sys.argv[1:] else 20


async def lose_a_zone(sim: Simulation) -> None:
    """Run `web` everywhere, and take zone c away for half a minute."""
    for machine in sim.machines():
        await machine.node.register("web", 80)
    await trio.sleep(5)

    await sim.power_off("c")
    await trio.sleep(30)
    reply = await sim["a1"].dig("web.service.consul")
    print(f"Without zone c, web has {len(reply.records)} addresses.\n")

    await sim.start("c")
    await trio.sleep(20)


zones = {"a": ZONE_SIZE, "b": ZONE_SIZE, "c": ZONE_SIZE}
result = simulate(lose_a_zone, zones, latency="40ms", host_timeout="10s")
print(result)
result.save_html("zone_loss.html")
