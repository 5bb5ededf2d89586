"""Relay links add little to the queue of a member that is behind, and still find a small MTU."""

from collections import Counter
from functools import partial

import pytest

from shoal.protocol.path_condition import PathCondition
from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Dial, Send
from shoal.protocol.wire.message import Padding, Ping
from shoal.protocol.wire.relay import FactBatch
from tests.simulations.workloads import Fleet

pytestmark = pytest.mark.slow


class Inbound:
    """Counts the path tests, polls and tunnel dials that one node is sent."""

    def __init__(self, receiver):
        self.receiver = receiver
        self.counts = Counter()

    def see_step(self, step):
        for effect in step.effects:
            if type(effect) is Dial and effect.purpose is Purpose.TUNNEL and effect.to == self.receiver.id:
                self.counts["tunnels"] += 1
            elif type(effect) is Send and effect.to == self.receiver.id:
                kinds = set(map(type, effect.packet.messages))
                self.counts["path tests"] += {Ping, Padding} <= kinds
                self.counts["polls"] += FactBatch in kinds and not effect.packet.claims

    def see_event(self, *_):
        pass


def keep_behind(world, node, behind_s, turns):
    """Let a node read its socket only once in `behind_s` seconds."""
    for turn in range(turns):
        world.after(turn * (behind_s + 0.005), partial(world.pause, node, behind_s))


@pytest.mark.parametrize("index", [0, 3])
@pytest.mark.parametrize("behind_s", [1.5, 3.0])
def test_a_member_that_is_behind_gets_few_path_tests_and_polls(index, behind_s):
    fleet = Fleet(12, 0)
    slow = fleet.nodes.pop(index)
    keep_behind(fleet.world, slow, behind_s, round(21 / behind_s))
    fleet.change_steadily(6.0)  # until its first late acks, it could as well be behind a firewall
    inbound = Inbound(slow)
    fleet.world.watch(inbound, routine=True)
    duration_s = 14.0
    fleet.change_steadily(duration_s)
    assert inbound.counts["path tests"] <= 2 * duration_s
    assert inbound.counts["polls"] <= 3 * duration_s
    assert not inbound.counts["tunnels"]


@pytest.mark.parametrize("pause_s", [0.0, 3.0])
def test_a_small_mtu_is_found_even_just_after_a_pause(pause_s):
    fleet = Fleet(8, 0)
    world = fleet.world
    root, victim = fleet.nodes[0], fleet.nodes[3]
    world.pause(victim, pause_s)
    fleet.change_steadily(pause_s + 1.0)
    world.network.limit_size([root], [victim], 600)
    world.put_fact(root, b"large", bytes(900))
    found_s = world.run_until(lambda: root.engine.path_condition(victim.id) is PathCondition.SMALL_MTU, 10.0, 0.01)
    assert found_s is not None
    assert found_s <= 2.0


def test_each_owner_polls_a_stalled_head_of_the_datacenter_once_before_it_fails_over():
    """All owners share that head, so polls that cannot have been answered yet multiply its backlog."""
    fleet = Fleet(12, 0)
    fleet.measure(Fleet.flip_everywhere)  # every owner proves the head's address
    fleet.world.run(5.0)
    head = fleet.nodes.pop(0)
    inbound = Inbound(head)
    fleet.world.watch(inbound, routine=True)
    fleet.world.pause(head, 1.0)
    fleet.flip_everywhere()
    fleet.world.run(0.19)  # a failover takes at least a gossip interval
    assert inbound.counts["polls"] == len(fleet.nodes)
