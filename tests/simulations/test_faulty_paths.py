"""Paths that drop large datagrams or all of them: messaging falls back to TCP, and returns when the path heals."""

from dataclasses import replace

import pytest

from shoal.protocol.path_condition import PathCondition
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.statement import STREAM_PACKETS
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport

FAULTS = [(1_232, PathCondition.SMALL_MTU), (548, PathCondition.SMALL_MTU), (0, PathCondition.TCP_ONLY)]
SOON_S = 4.0


def cluster(size, transport=SealedTransport):
    world = World(1, Settings.lan(), transport=transport)
    return world, world.settled(size)


def suspicions(nodes):
    return sum(node.engine.counters.suspicions for node in nodes)


@pytest.mark.slow
@pytest.mark.parametrize(("limit", "condition"), FAULTS)
@pytest.mark.parametrize("is_outbound", [False, True])
def test_events_arrive_and_the_path_recovers(limit, condition, is_outbound):
    world, nodes = cluster(3)
    *others, host = nodes
    sender, reader = (host, others[0]) if is_outbound else (others[0], host)
    world.network.limit_size(*(([host], others) if is_outbound else (others, [host])), limit, both_ways=False)
    world.messaging.fire(sender, 3_000)
    world.messaging.fire(sender, 20)
    world.run(SOON_S)
    assert world.messaging.delivered[reader.index, sender.id] == 2
    world.run(5.0)
    assert set(host.engine.faulty_paths.values()) == {condition}
    assert condition in {node.engine.path_condition(host.id) for node in others}
    world.network.calm()
    world.run(20.0)
    assert not any(node.engine.faulty_paths or len(node.engine.tunnels) for node in nodes)
    tunneled = sender.engine.counters.packets_tunneled
    world.messaging.fire(sender, 3_000)
    world.run(1.0)
    assert world.messaging.delivered[reader.index, sender.id] == 3
    assert sender.engine.counters.packets_tunneled == tunneled
    assert suspicions(nodes) == 0


@pytest.mark.parametrize(("limit", "condition"), FAULTS)
def test_messages_and_queries_arrive(limit, condition):
    world, (one, other, third) = cluster(3)
    world.network.limit_size([one], [other], limit)
    query = world.messaging.ask(one, [other.id, third.id], SOON_S, response_size=5_000)
    messages = [world.messaging.send(one, other, size, SOON_S) for size in (8, 65_536, 8)]
    world.run(SOON_S)
    assert query.responded == {other.id, third.id}
    assert all(message.is_acknowledged for message in messages)
    assert one.engine.faulty_paths == {other.id: condition}
    assert other.engine.faulty_paths == {one.id: condition}
    world.run(10.0)
    assert len(one.engine.tunnels) == len(other.engine.tunnels) == 0


@pytest.mark.parametrize("is_outbound", [False, True])
def test_stalled_tunnel_is_replaced(monkeypatch, is_outbound):
    """After seven losses of one segment, TCP holds back the rest of that stream for 25 s."""
    world, (one, other, _) = cluster(3, ObjectTransport)
    world.network.limit_size([one], [other], 0)
    world.messaging.send(one, other, 8, SOON_S)
    world.run(SOON_S)
    assert one.engine.tunnels.is_open(other.id)

    stalls = {one if is_outbound else other: 25.0}
    delay_s = world.network.stream_delay_s
    monkeypatch.setattr(world.network, "stream_delay_s", lambda *ends: stalls.pop(ends[0], 0.0) + delay_s(*ends))
    message = world.messaging.send(one, other, 65_536, 20.0)
    world.run(15.0)
    assert not stalls
    assert message.is_acknowledged


@pytest.mark.slow
def test_member_without_udp_reaches_more_members_than_it_has_tunnels():
    world, (host, *others) = cluster(50, ObjectTransport)
    world.network.limit_size([host], others, 0)
    query = world.messaging.ask(host, [node.id for node in others], SOON_S)
    world.messaging.fire(others[0], 3_000)
    world.run(SOON_S)
    assert len(query.responded) == len(others)
    assert world.messaging.delivered[host.index, others[0].id] == 1


def test_member_that_cannot_tunnel_gets_events_over_a_small_mtu():
    world, (sender, old) = cluster(2)
    world.crash(old)
    old.profile = replace(old.profile, capabilities=old.profile.capabilities & ~STREAM_PACKETS)
    world.restart(old)
    world.run(5.0)
    world.network.limit_size([sender], [old], 1_232)
    world.messaging.fire(sender, 8_192)
    world.messaging.send(sender, old, 5_000, SOON_S)
    world.run(SOON_S)
    assert world.messaging.delivered[old.index, sender.id] == 1
    assert sender.engine.path_condition(old.id) is PathCondition.SMALL_MTU
    assert sender.engine.counters.packets_tunneled == 0


@pytest.mark.slow
def test_heavy_gossip_over_a_small_mtu_causes_no_suspicion():
    world, nodes = cluster(5, ObjectTransport)
    world.network.limit_size(nodes[:1], nodes[1:], 1_100)
    for number in range(100):
        for node in nodes:
            world.put_fact(node, b"web%d" % (number % 8), bytes([number]) * 250)
        world.run(0.2)
    assert suspicions(nodes) == 0
    assert set(nodes[0].engine.faulty_paths.values()) == {PathCondition.SMALL_MTU}
    world.run(10.0)
    assert len({node.engine.membership.hash.hint for node in nodes}) == 1


def test_random_loss_is_not_taken_for_a_small_mtu():
    world, (one, other) = cluster(2, ObjectTransport)
    world.network.loss = 0.3
    for _ in range(30):
        world.messaging.send(one, other, 5_000, SOON_S)
        world.run(1.0)
        assert one.engine.path_condition(other.id) is not PathCondition.SMALL_MTU


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 11))
@pytest.mark.parametrize("path", ["small_mtu", "tcp_only"])
@pytest.mark.parametrize("name", ["queries", "user_events", "event_flood"])
def test_messaging_scenarios_hold(name, path, seed):
    scenario = SCENARIOS[name]
    run = Run(scenario.plan(seed, scenario.sizes[0] + seed % 2, {"path": path}), scenario)
    assert not run.carry_out("").violations
    assert run.world.network.counts["too_large"]
