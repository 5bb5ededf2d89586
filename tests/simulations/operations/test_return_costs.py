"""What the other members pay when hosts return. A fact from every member costs the square of the cluster's size."""

from statistics import median

import pytest
import trio

from shoal.simulations.operations import simulate, simulated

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


@pytest.mark.parametrize("looks_older", [False, True])
@simulated(nodes=6, coordinates=False)
async def test_healing_an_even_split_publishes_facts_only_for_older_releases(cluster, monkeypatch, looks_older):
    if looks_older:
        monkeypatch.setattr("shoal.node.view.peer_feed.RELAYS_FACTS", 0)
    await trio.sleep(5)
    cluster.links.split("n1", "n2", "n3")
    await trio.sleep(30)
    facts = own_facts(cluster.machines)
    cluster.links.heal()
    await cluster.converge()
    assert (own_facts(cluster.machines) != facts) is looks_older
