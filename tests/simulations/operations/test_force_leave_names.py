"""The names by which a force-leave finds a peer in doubt, whether it is listed, reaped or awaited after a restart."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

REAP_AFTER_S = 20
WRONG = ("db.1.typo", "db.1.global", "db.1.dc1", "db.1.", "db.1.eu.eu", "db", "db.eu")


async def native(machine, text):
    await machine.force_leave(text)


async def nomad(machine, text):
    assert (await machine.http(f"/v1/agent/force-leave?node={text}", "PUT")).status == 200


async def consul(machine, text):
    assert (await machine.consul(f"/v1/agent/force-leave/{text}", "PUT")).status == 200


async def embedded(machine, text):
    """Serf's RPC passes its name to the same method."""
    await machine.node.force_leave(text)


async def lose_peers(cluster, stage):
    """Return a node that doubts the failures of all its peers. One is `db.1`, in region `eu` and datacenter `East`."""
    n1 = cluster.machines[0]
    await cluster.add(name="db.1", region="eu", datacenter="East")
    await cluster.converge()
    await trio.sleep(10)
    cluster.links.split(n1.name)
    if stage == "awaited":
        await n1.restart()
    else:
        await cluster.until(lambda: list(n1.statuses().values()).count("failed") == 2)
    if stage == "reaped":
        await trio.sleep(REAP_AFTER_S + 5)
    assert ("db.1" in n1.statuses()) is (stage == "listed")
    assert is_missing(n1)
    return n1


def is_missing(machine):
    return "db.1" in machine.node.facade.catalog.missing().values()


@pytest.mark.parametrize("stage", ["listed", "reaped", "awaited"])
@pytest.mark.parametrize(
    ("route", "text"),
    [
        (native, "db.1"),
        (native, "db.1.eu"),
        (nomad, "db.1.eu"),
        (embedded, "db.1.eu"),
        (consul, "db.1"),
        (consul, "db.1.East"),
        (consul, "db.1.east?wan"),
    ],
)
@simulated(nodes=2, reap_after=REAP_AFTER_S)
async def test_suffix_must_be_the_members_own(cluster, stage, route, text):
    n1 = await lose_peers(cluster, stage)
    for wrong in WRONG:
        await route(n1, wrong)
        assert is_missing(n1), wrong
    assert (await n1.force_leave("db.1.typo")).status == 404
    await route(n1, text)
    assert not is_missing(n1)
