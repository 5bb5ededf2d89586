"""Steps for the tests of clusters with ephemeral hosts."""

import trio

VERDICT_S = 30
FORGOTTEN_S = 330


async def add_ephemeral(cluster, *services, **settings):
    machine = cluster.create(ephemeral=True, **settings)
    machine.services = list(services)
    await machine.start(cluster.running)
    await cluster.converge()
    await trio.sleep(2)
    return machine


async def findings(cluster):
    """Return what every running node finds."""
    found = set()
    for machine in cluster.running:
        status = await machine.status()
        found.add(tuple((one["kind"], *one["services"]) for one in status["findings"]))
    assert len(found) == 1, found
    return list(found.pop())
