"""All members learn of a newcomer immediately, without waiting for gossip rounds."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.own_record import ANNOUNCE_FANOUT
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_alive, all_see
from tests.support.effort import long_cases

LONGEST_TRIP_S = 0.002
"""The delay of a datagram at the world's default latency."""


def arrivals(seed: int, size: int, gap_s: float) -> tuple[World, list[Node]]:
    """Start nodes one after the other, each of which joins through the first, until the last is a member."""
    world = World(seed, Settings.lan(), transport=ObjectTransport)
    nodes = [world.add()]
    for _ in range(size - 1):
        world.run(gap_s)
        nodes.append(world.add())
        world.join(nodes[-1], nodes[0])
    newcomer = nodes[-1]
    assert world.run_until(lambda: bool(newcomer.joins), 5.0, 0.001) is not None
    assert newcomer.engine.membership.live_count == size
    return world, nodes


@pytest.mark.slow
@pytest.mark.parametrize(("size", "gap_s"), [(20, 0.16), (20, 0.02), *long_cases((50, 0.16), (50, 0.02))])
def test_views_are_complete_as_soon_as_the_last_node_joins(size: int, gap_s: float) -> None:
    """Even with closely spaced joins, no record is queued behind the others."""
    for seed in (1, 2, 3):
        world, nodes = arrivals(seed, size, gap_s)
        assert world.run_until(lambda nodes=nodes: all_alive(nodes), 5 * LONGEST_TRIP_S, 0.001) is not None  # type: ignore[misc]


@pytest.mark.long
def test_newcomer_to_a_large_cluster_announces_itself_to_a_subset() -> None:
    """Gossip carries its record to the remaining members."""
    world, nodes = arrivals(1, 2 * ANNOUNCE_FANOUT, 0.02)
    newcomer = nodes[-1]
    world.run(2 * LONGEST_TRIP_S)
    knowing = [node for node in nodes[:-1] if node.engine.membership.get(newcomer.id) is not None]
    assert ANNOUNCE_FANOUT <= len(knowing) < len(nodes) - 1
    assert newcomer.sent <= ANNOUNCE_FANOUT + 16
    assert world.run_until(lambda: all_see(nodes, newcomer, Status.ALIVE), 5.0) is not None
