"""What a node sends during a split and its heal. Counts are exact, because the simulator is deterministic."""

from collections import Counter

import pytest

from shoal.protocol.swim.effects import ChangeKind, Send, StreamSend
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ping
from shoal.protocol.wire.statement import Accusation, Record
from shoal.simulations.world import ObjectTransport, World
from shoal.simulations.world.cpu import Cpu
from shoal.simulations.world.sealed_transport import SealedTransport

pytestmark = pytest.mark.slow

SIZE = 60
HALF = SIZE // 2


class Traffic:
    """Counts pings by receiver, and statements by kind."""

    def __init__(self, world):
        self.pings = Counter()
        self.gossiped = Counter()
        self.synced = Counter()
        self.sends = []
        world.watch(self, routine=True)

    def see_step(self, step):
        for effect in step.effects:
            if isinstance(effect, Send):
                self.sends.append((step.node, effect))
                self.pings[step.node.id, effect.to] += any(type(one) is Ping for one in effect.packet.messages)
                self.gossiped.update(type(claim.statement) for claim in effect.packet.claims)
            elif isinstance(effect, StreamSend):
                self.synced.update(type(claim.statement) for claim in getattr(effect.message, "claims", ()))

    def see_event(self, at, kind, node, text):
        pass


class TimerTraffic(Traffic):
    """Leaves out what a node sends at another's request, such as indirect pings."""

    def see_step(self, step):
        if step.kind == "timer":
            super().see_step(step)


def settled(size=SIZE, transport=ObjectTransport):
    world = World(1, Settings.lan(), transport=transport)
    nodes = world.settled(size)
    world.run(2)
    return world, nodes


def run_until_all_list(world, nodes, count, limit_s):
    deadline = world.now + limit_s
    while any(node.engine.membership.live_count != count for node in nodes):
        assert world.now < deadline
        world.run(0.1)


def split(world, nodes):
    half = len(nodes) // 2
    world.network.cut(nodes[:half], nodes[half:])
    run_until_all_list(world, nodes, half, 90)


def verdict_count(nodes):
    return sum(change.kind is ChangeKind.FAILED for node in nodes for change in node.changes)


@pytest.mark.parametrize(("slowdown", "pings_max"), [(None, 4.3), (4, 5.5)])
def test_each_lost_member_gets_little_more_than_its_final_probe(slowdown, pings_max):
    world, nodes = settled()
    if slowdown:
        world.cpu = Cpu(world, 2, slowdown)
    traffic = Traffic(world)
    split(world, nodes)
    counts = [traffic.pings[one.id, other.id] for one in nodes[:HALF] for other in nodes[HALF:]]
    assert min(counts) >= 3, "each node reaches its own verdict"
    assert sum(counts) / len(counts) <= pings_max
    assert verdict_count(nodes) == SIZE * HALF


def test_heal_sends_each_record_about_twice_and_syncs_no_obsolete_accusations():
    world, nodes = settled()
    split(world, nodes)
    traffic = Traffic(world)
    world.network.heal()
    run_until_all_list(world, nodes, SIZE, 3)
    world.run(5)
    assert len({node.engine.membership.hash.digest for node in nodes}) == 1
    assert traffic.gossiped[Record] + traffic.synced[Record] <= 2.5 * SIZE * (SIZE - 1)
    assert traffic.synced[Accusation] <= SIZE


def test_heal_with_heavy_loss_fails_nobody():
    world, nodes = settled()
    split(world, nodes)
    world.network.loss = 0.15
    world.network.heal()
    run_until_all_list(world, nodes, SIZE, 3)
    world.run(10)
    assert verdict_count(nodes) == SIZE * HALF


def test_one_return_costs_few_pings_to_the_dead():
    world, nodes = settled(40)
    returning, dead, survivors = nodes[0], nodes[1:20], nodes[20:]
    world.network.cut([returning], nodes[1:])
    for node in dead:
        world.crash(node, host=True)
    run_until_all_list(world, survivors, 20, 60)
    traffic = Traffic(world)
    world.network.heal()
    run_until_all_list(world, survivors, 21, 15)
    world.run(3)
    dead_ids = {node.id for node in dead}
    for node in survivors:
        to_dead = [send.packet for sender, send in traffic.sends if sender is node and send.to in dead_ids]
        # Regular retries, and the pings that it relays for the returning member, carry no record among their claims.
        searches = [one for one in to_dead if one.messages and Record in {type(c.statement) for c in one.claims}]
        assert len(searches) == 4


def test_heal_sends_only_bare_pings_to_unproven_addresses():
    world = World(1, Settings.lan(), transport=SealedTransport)
    nodes = world.cluster(24)
    split(world, nodes)
    observer = nodes[1]
    for node in nodes[12:]:
        observer.engine.gossip.proofs.forget(node.id)
    silent = nodes[18:]
    for node in silent:
        world.crash(node, host=True)
    traffic = Traffic(world)
    world.network.heal()
    run_until_all_list(world, nodes[:12], 18, 10)
    world.run(2)
    to_silent = [send for node, send in traffic.sends if node is observer and send.to in {one.id for one in silent}]
    searches = [send for send in to_silent if not send.introduce]  # the others are the retries of any failed member
    assert searches
    assert not any(send.packet.claims for send in searches)


def test_heal_reaches_the_members_whose_links_stay_broken():
    world, nodes = settled(24)
    split(world, nodes)
    world.network.heal()
    world.network.cut(nodes[:8], nodes[12:])
    run_until_all_list(world, nodes, 24, 10)


def test_lone_return_beside_a_dead_host_starts_no_wave_of_syncs():
    world, (returning, dead, *survivors) = settled(24)
    world.network.cut([returning], [dead, *survivors])
    world.crash(dead, host=True)
    run_until_all_list(world, survivors, 22, 60)
    world.network.heal()
    run_until_all_list(world, survivors, 23, 15)
    world.run(3)
    assert sum(node.engine.counters.syncs_by_reason["reconnected"] for node in survivors) <= 4


def test_host_that_stays_dead_is_not_searched_for_at_each_return():
    world, nodes = settled(20)
    dead, returning, survivors = nodes[0], nodes[1:8], nodes[8:]
    world.crash(dead, host=True)
    for node in returning:
        world.network.cut([node], nodes)
    run_until_all_list(world, survivors, len(survivors), 60)
    world.run(60)

    traffic = TimerTraffic(world)
    while returning:
        returning.pop()
        world.network.heal()
        for node in returning:
            world.network.cut([node], nodes)
        world.run(7)
    run_until_all_list(world, survivors, 19, 10)
    # In under a minute, at most six regular retries are due.
    assert max(traffic.pings[node.id, dead.id] for node in survivors) <= 6 + 2


def test_long_split_heals_as_soon_as_one_member_responds():
    world, nodes = settled(24)
    split(world, nodes)
    world.run(90)
    world.network.loss = 0.15
    world.network.heal()
    run_until_all_list(world, nodes, 24, 4)
    world.run(10)
    assert verdict_count(nodes) == 24 * 12
