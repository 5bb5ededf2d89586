"""A node that does not know its members yet would rotate the key alone, and lock itself or others out."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

ROTATE = "/v1/cluster/keys/rotate"


async def keys_of(machine):
    return (await machine.http("/v1/cluster/keys")).json()["keys"]


@pytest.mark.parametrize("is_new", [True, False])
@simulated(nodes=3)
async def test_rotation_in_the_first_moment_of_a_process_locks_nobody_out(cluster, is_new):
    await trio.sleep(70)
    machine = cluster.create() if is_new else cluster["n3"]
    if not is_new:
        await machine.stop()
    await machine.start([cluster["n1"]])
    await cluster["n2"].crash()
    await machine.http(ROTATE, "POST")
    await cluster["n2"].start()
    await cluster.converge()


@simulated(nodes=2)
async def test_node_that_cannot_reach_its_seeds_rejects_a_rotation_and_joins_later(cluster):
    machine = cluster.create()
    cluster.links.unplug(machine.name)
    await machine.start([cluster["n1"]])
    before = await keys_of(machine)
    reply = await machine.http(ROTATE, "POST")
    assert (reply.status, await keys_of(machine)) == (409, before)
    cluster.links.heal()
    await cluster.converge()


@simulated(nodes=2)
async def test_last_survivor_can_rotate_after_a_restart(cluster):
    await trio.sleep(70)
    await cluster["n2"].lose()
    await cluster["n1"].restart()
    assert (await cluster["n1"].http(ROTATE, "POST")).status == 200
