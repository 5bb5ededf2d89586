"""An ephemeral member fails like any other, but only the loss of a service or a site is a problem."""

import pytest
import trio

from shoal.simulations.operations import simulated
from tests.simulations.operations.fleet import FORGOTTEN_S, VERDICT_S, add_ephemeral, findings
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("end", ["crash", "lose"])
@simulated(nodes=3)
async def test_failure_is_reported_but_degrades_nothing_and_is_forgotten(cluster, end):
    n1 = cluster["n1"]
    victim, survivor = await add_ephemeral(cluster, "app"), await add_ephemeral(cluster, "app")
    await getattr(victim, end)()
    await trio.sleep(VERDICT_S)
    assert n1.statuses()[victim.name] == "failed"
    assert await findings(cluster) == []
    assert f"Failed, but ephemeral: {victim.name}." in (await n1.status())["notes"]

    await survivor.leave()  # which retires the service
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == []
    await trio.sleep(FORGOTTEN_S)
    assert [set(machine.statuses()) for machine in cluster.running] == [{"n1", "n2", "n3"}] * 3
    assert await findings(cluster) == []


@pytest.mark.parametrize("count", [*long_cases(1), 2])
@simulated(nodes=3)
async def test_last_instance_stays_lost_through_the_replacement_of_every_host(cluster, count):
    old = cluster.machines[:]
    for victim in [await add_ephemeral(cluster, "app") for _ in range(count)]:
        await victim.lose()
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == [("service-lost", "app")]
    for machine in old:
        await add_ephemeral(cluster)
        await machine.leave()
    await trio.sleep(FORGOTTEN_S)
    assert await findings(cluster) == [("service-lost", "app")]
    await add_ephemeral(cluster, "app")
    assert await findings(cluster) == []


@simulated(nodes=3)
async def test_return_ends_the_loss_even_after_the_member_was_forgotten(cluster):
    victim = await add_ephemeral(cluster, "app")
    await victim.lose()
    await trio.sleep(VERDICT_S + FORGOTTEN_S)
    await victim.start()
    await cluster.converge()
    await victim.node.deregister("app")
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == []


@simulated(nodes=3)
async def test_dead_site_stays_down_until_it_has_a_host_again(cluster):
    site = [await add_ephemeral(cluster, "app", datacenter="dc2") for _ in range(2)]
    for machine in site:
        await machine.lose()
    await trio.sleep(3 * FORGOTTEN_S)
    await cluster["n2"].restart()
    await add_ephemeral(cluster)
    await trio.sleep(3 * VERDICT_S)
    assert await findings(cluster) == [("datacenter-down", "app")]
    await add_ephemeral(cluster, "app", datacenter="dc2")
    assert await findings(cluster) == []
    await trio.sleep(FORGOTTEN_S)
    assert not any(machine.name in one.statuses() for machine in site for one in cluster.running)


@simulated(nodes=3)
async def test_member_that_does_not_return_from_a_power_cut_loses_its_service(cluster):
    survivors = cluster.machines[:]
    await add_ephemeral(cluster, "app")
    await trio.sleep(VERDICT_S)
    for machine in cluster.machines:
        await machine.lose()
    async with trio.open_nursery() as nursery:
        for machine in survivors:
            nursery.start_soon(machine.start)
    await trio.sleep(3 * VERDICT_S)
    assert await findings(cluster) == [("service-lost", "app")]
    await trio.sleep(FORGOTTEN_S)
    assert "n4" not in cluster["n1"].statuses()
    assert await findings(cluster) == [("service-lost", "app")]


@pytest.mark.parametrize("side", [("n1",), pytest.param(("n1", "n2", "n3"), marks=pytest.mark.long)])
@simulated(nodes=6, ephemeral=True)
async def test_long_split_heals_and_leaves_no_loss(cluster, side):
    cluster.links.split(*side)
    await trio.sleep(1_800)
    assert set(cluster["n6"].statuses()).isdisjoint(side)
    cluster.links.heal()
    await cluster.converge(300)
    await trio.sleep(2 * VERDICT_S)
    assert await findings(cluster) == []
    await cluster["n1"].leave()
    await trio.sleep(VERDICT_S)
    assert await findings(cluster) == []


@simulated(nodes=3)
async def test_job_that_left_during_a_long_split_is_not_lost_after_the_heal(cluster):
    job = await add_ephemeral(cluster, "report")
    cluster.links.split("n3")
    await trio.sleep(3 * VERDICT_S)
    await job.leave()
    await trio.sleep(2 * FORGOTTEN_S)
    cluster.links.heal()
    await trio.sleep(4 * VERDICT_S)
    assert await findings(cluster) == []
