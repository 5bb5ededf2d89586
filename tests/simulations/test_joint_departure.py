"""Members that leave or stop together fall silent, also when each datagram takes seconds to arrive."""

import pytest

from shoal.protocol.swim.settings import Settings
from shoal.simulations.checkers import Watch
from shoal.simulations.checkers.replies import RepliesDieDown
from shoal.simulations.world import Latency, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import local_cluster, sent

pytestmark = pytest.mark.slow

SLOW = Latency.uniform(1.0, 3.0)


def count_joint_leave(world, nodes):
    """Return the datagrams per pair of members, in the first half minute and in the second."""
    counts = [sent(nodes)]
    for node in nodes:
        world.leave(node)
    for _ in range(2):
        world.run(30.0)
        counts.append(sent(nodes))
    pairs = len(nodes) * (len(nodes) - 1)
    return (counts[1] - counts[0]) / pairs, (counts[2] - counts[1]) / pairs


@pytest.mark.parametrize("size", [8, 32])
def test_joint_leave_costs_a_ping_and_an_ack_per_pair(size):
    assert count_joint_leave(*local_cluster(size)) == (2, 0)


@pytest.mark.parametrize("size", [8, 32])
def test_joint_leave_on_a_slow_network_stops_repeating_once_it_hears_of_the_others(size):
    """A leave is sent five times a second and acked each time, until the other member's arrives within about 2 s."""
    world, nodes = local_cluster(size)
    world.network.latency = SLOW
    first, second = count_joint_leave(world, nodes)
    assert first < 20
    assert second == 0


def test_joint_leave_of_members_that_have_not_proven_their_addresses():
    """A response to an unproven address carries a ping, whose response may carry one too."""
    world = World(1, Settings.local(), transport=SealedTransport)
    nodes = world.cluster(8)
    for node in nodes:
        for other in nodes:
            node.engine.gossip.proofs.forget(other.id)
    world.network.latency = Latency.uniform(0.6, 0.7)
    first, second = count_joint_leave(world, nodes)
    assert first <= 4 * 5  # four rounds of a ping and its ack, with up to three challenges
    assert second == 0


def test_slow_response_proves_an_address_that_has_been_pinged_again_since():
    world = World(1, Settings.local(), transport=SealedTransport)
    one, other = world.cluster(2)
    world.watch(watch := Watch(world, (RepliesDieDown,)))
    one.engine.gossip.proofs.forget(other.id)
    other.engine.gossip.proofs.forget(one.id)
    world.network.latency = Latency.uniform(2.0, 2.5)
    for _ in range(30):
        for node, peer in ((one, other), (other, one)):
            node.engine.pinger.ask(world.now, peer.id, 0.5, lambda now, answered: None)
            world.perform_request(node, node.engine.context.drain())
        world.run(1.0)
    assert one.engine.gossip.is_proven(other.id)
    assert watch.finish() == []


@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])
def test_joint_announcement_of_a_stop_prompts_no_lasting_traffic(transport):
    """The processes keep running, so that a loop of replies would have time to show."""
    world = World(1, Settings.local(), transport=transport)
    nodes = world.cluster(8)
    world.watch(watch := Watch(world, (RepliesDieDown,)))
    world.network.latency = SLOW
    for node in nodes:
        world.perform_request(node, node.engine.announce_restart(world.now, 120.0))
    world.run(30.0)
    before = sent(nodes)
    world.run(60.0)
    assert (sent(nodes) - before) / len(nodes) / 60.0 <= 2  # an idle member's probe and ack in each second
    assert watch.finish() == []


@pytest.mark.parametrize(("staying", "is_host_down", "limit_s"), [(0, False, 1.0), (1, True, 1.0), (0, True, 5.01)])
def test_joint_leave_waits_for_a_silent_host_only_if_no_other_member_stays(staying, is_host_down, limit_s):
    """A host that is down looks like one that misses some packets, and that nobody else would tell of the leaves."""
    world, (dead, *others) = local_cluster(8)
    world.crash(dead, host=is_host_down)
    leavers = others[staying:]
    for node in leavers:
        world.leave(node)
    world.run(limit_s)
    assert all(node.leave_ended for node in leavers)
