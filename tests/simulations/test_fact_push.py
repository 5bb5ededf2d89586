"""Registrations that exceed a datagram are pushed along a tree of syncs."""

import pytest

from shoal.protocol.swim.gossip.fact_push import PUSH_FANOUT, PUSHES_BURST
from shoal.simulations.experiments.catalog_experiment import CatalogExperiment


def cluster(size, loss=0.0, seed=1):
    """Return a cluster that has settled."""
    experiment = CatalogExperiment(size, 0, 100, loss, seed)
    experiment.world.run(1.0)
    return experiment


def syncs(nodes):
    """Return how many syncs some nodes have started."""
    return sum(node.engine.counters.syncs for node in nodes)


@pytest.mark.parametrize("sizes", [(3_500,), (1_200, 100), (600, 600, 600), (100,) * 30])
def test_large_registration_needs_no_second_round_of_gossip(sizes):
    """It reaches 20 members within 0.3 s of virtual time, with about one sync each."""
    experiment = cluster(20)
    for number, size in enumerate(sizes):
        experiment.change(experiment.nodes[7], number, size)
    assert experiment.spread_s() <= 0.3
    assert syncs(experiment.nodes) <= 3 * 19


def test_small_fact_is_only_gossiped():
    """What fits a datagram opens no stream."""
    experiment = cluster(5)
    experiment.change(experiment.nodes[0], 0, 900)
    experiment.world.run(0.5)
    assert syncs(experiment.nodes) == 0


def test_members_below_a_crashed_one_still_get_the_fact():
    """The usual syncs reach what the tree does not."""
    experiment = cluster(10, loss=0.1)
    owner, child, *others = sorted(experiment.nodes, key=lambda node: node.id)
    experiment.world.crash(child)
    experiment.change(owner, 0, 3_000)
    experiment.world.run(15.0)
    assert all(node.engine.membership.facts.get(owner.id, b"service/0") for node in others)


def test_pushes_are_rate_limited():
    """An owner that keeps changing a large fact does not sync for each change."""
    experiment = cluster(PUSH_FANOUT + 1)
    for _ in range(100):
        experiment.change(experiment.nodes[0], 0, 2_000)
        experiment.world.run(0.02)
    assert syncs(experiment.nodes[:1]) <= PUSHES_BURST + 15
    assert experiment.spread_s() is not None
