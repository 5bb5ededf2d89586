"""What the other members pay when hosts return. A fact from every member costs the square of the cluster's size."""

from statistics import median

import pytest
import trio

from shoal.simulations.operations import simulate, simulated
from shoal.simulations.operations.machine import own_service

pytestmark = pytest.mark.slow


def own_facts(machines):
    return [dict(machine.node.membership.facts.of(machine.node.local.id)) for machine in machines]


def sync_count(machines):
    return sum(machine.node.engine.counters.syncs for machine in machines)


async def restart_rack(cluster):
    rack, survivors = cluster.machines[:3], cluster.machines[3:]
    for machine in rack:
        await machine.lose()
    await trio.sleep(15)
    facts, syncs = own_facts(survivors), sync_count(survivors)
    async with trio.open_nursery() as nursery:
        for machine in rack:
            nursery.start_soon(machine.start)
    await cluster.converge()
    await trio.sleep(3)
    assert own_facts(survivors) == facts
    return (sync_count(survivors) - syncs) / len(rack)


def test_survivors_publish_nothing_and_rarely_sync_when_a_rack_returns():
    """If the first host is back a moment before the last one listens, every survivor dials that one."""
    assert median(simulate(restart_rack, 10, seed=seed, coordinates=False) for seed in range(1, 6)) <= 1


@pytest.mark.parametrize("lacks_tree", [False, True])
@simulated(nodes=6, coordinates=False)
async def test_healing_an_even_split_publishes_facts_only_if_a_member_lacks_the_tree(cluster, monkeypatch, lacks_tree):
    if lacks_tree:
        monkeypatch.setattr("shoal.node.view.peer_traits.RELAYS_FACTS", 0)
    await trio.sleep(5)
    cluster.links.split("n1", "n2", "n3")
    await trio.sleep(30)
    facts = own_facts(cluster.machines)
    cluster.links.heal()
    await cluster.converge()
    assert (own_facts(cluster.machines) != facts) is lacks_tree


async def fail_host(cluster, machine):
    await machine.lose()
    await cluster.until(lambda: all(one.statuses()[machine.name] == "failed" for one in cluster.running))
    await trio.sleep(5)


@pytest.mark.parametrize("size", [4, 10])
def test_a_host_that_boots_wakes_only_the_queries_for_its_own_services(size):
    async def script(cluster):
        victim, reader = cluster.machines[-1], cluster.machines[0]
        await fail_host(cluster, victim)
        paths = {one.name: f"/v1/health/service/{own_service(one.name)}" for one in cluster.machines}

        async def indexes():
            return {name: (await reader.consul(path)).headers["x-consul-index"] for name, path in paths.items()}

        before = await indexes()
        await victim.start()
        await cluster.converge()
        await trio.sleep(5)
        after = await indexes()
        assert [name for name in paths if before[name] != after[name]] == [victim.name]
        assert len((await reader.consul(paths[victim.name] + "?passing")).json()) == 1

    simulate(script, size, coordinates=False)


@simulated(nodes=5, coordinates=False)
async def test_a_host_that_boots_shows_no_stale_instance_if_its_facts_are_lost(cluster):
    """The reader receives only streams at first, so the relay tree does not bring the new process's facts."""
    victim, reader = cluster.machines[-1], cluster.machines[0]
    await victim.node.register("old", 80)
    await trio.sleep(3)
    await fail_host(cluster, victim)
    cluster.links.unplug(reader.name)
    await victim.start()
    await victim.node.deregister("old")
    await trio.sleep(1)
    cluster.links.heal()
    cluster.links.block(reader.name, "udp")

    async def has_recovered():
        assert (await reader.dig("old.service.consul")).records == []
        return (await reader.dig(f"{own_service(victim.name)}.service.consul")).records

    await cluster.until(has_recovered)
