"""Nodes remove a failed member at the same time, and never revive it if their `reap_after` differs."""

from functools import partial

import pytest
import trio

from shoal.simulations.operations import simulate, simulated
from shoal.simulations.operations.machine import own_service
from tests.support.effort import long_cases


@pytest.mark.slow
@simulated(nodes=4, reap_after=120)
async def test_node_that_was_cut_off_earlier_reaps_with_the_others(cluster):
    n1, _, n3, n4 = cluster.machines
    cluster.links.unplug("n4")
    await cluster.until(lambda: n4.statuses()["n3"] == "failed")
    await n3.stop()
    stopped_at = trio.current_time()
    await cluster.until(lambda: n1.statuses()["n3"] == "failed")
    cluster.links.heal()
    await trio.sleep_until(stopped_at + 119)
    assert n1.statuses()["n3"] == n4.statuses()["n3"] == "failed"
    await cluster.until(lambda: "n3" not in n1.statuses(), 15)
    await cluster.until(lambda: "n3" not in n4.statuses(), 2)


async def watch_for(machine, dead, duration_s):
    """Return each status in which a machine has listed a dead member, and whether it has served its instance."""
    seen = set()
    with trio.move_on_after(duration_s):
        while True:
            seen.add(machine.statuses().get(dead.name))
            if (await machine.dig(f"{own_service(dead.name)}.service.consul"))[1]:
                seen.add("served")
            await trio.sleep(0.05)
    return seen


@pytest.mark.slow
@pytest.mark.parametrize("how", ["restart", "newcomer"])
@pytest.mark.parametrize("reap_after", [1, 60])
@simulated(nodes=3, reap_after=3_600)
async def test_member_that_is_dead_for_longer_than_a_nodes_reap_after_is_never_alive_there(cluster, reap_after, how):
    n1, _, dead = cluster.machines
    hasty = cluster.create(reap_after=reap_after)
    if how == "restart":
        await hasty.start([n1])
        await cluster.converge()
    await dead.lose()
    await trio.sleep(120)
    await (hasty.restart() if how == "restart" else hasty.start([n1]))
    assert await watch_for(hasty, dead, 60) <= {None, "failed"}
    assert dead.name not in hasty.statuses()
    assert await hasty.is_ready()

    await dead.start()
    await cluster.converge()


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["lan", *long_cases("wan")])
def test_long_split_heals_although_reap_after_differs(profile):
    async def script(cluster):
        n1, n2, dead = cluster.machines
        near, far = [await cluster.add(reap_after=60) for _ in range(2)]
        await cluster.converge()
        for one in (n1, near, dead):
            for other in (n2, far):
                cluster.links.cut(one.name, other.name)
        await trio.sleep(30)
        await dead.lose()
        await trio.sleep(400)
        await far.restart()
        failures = []
        for one, neighbor in ((near, n1), (n1, near), (far, n2), (n2, far)):
            one.spawn(partial(record_failure, neighbor, one, failures))
        cluster.links.heal()
        assert await watch_for(far, dead, 120) <= {None, "failed"}
        await cluster.converge()
        assert not failures

    async def record_failure(subject, observer, failures, _node):
        while observer.statuses().get(subject.name) != "failed":
            await trio.sleep(0.1)
        failures.append((observer.name, subject.name))

    simulate(script, 3, profile=profile, reap_after=3_600)
