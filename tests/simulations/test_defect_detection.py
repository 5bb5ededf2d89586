"""Shoal does not have the failure detection bugs known from other SWIM implementations."""

from random import Random

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.values.evidence import PathKind, PathResult
from shoal.protocol.wire.message import Claim
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import (
    accusation,
    all_alive,
    all_see,
    changes,
    deliver,
    failures,
    lan_cluster,
    local_cluster,
    sent,
    status,
)


def test_timely_nacks_preserve_awareness_when_probing_a_dead_member() -> None:
    world, nodes = lan_cluster(5)
    world.crash(nodes[4])
    scores = set()
    while world.now < 40.0:
        world.run(0.1)
        scores |= {node.engine.context.awareness.score for node in nodes[:4]}
    assert scores == {0}
    assert all_see(nodes[:4], nodes[4], Status.FAILED)
    relayed = [
        path.result
        for node in nodes[:4]
        for note in node.engine.membership.get(nodes[4].id).evidence  # type: ignore[union-attr]
        for path in note.paths
        if path.kind is PathKind.RELAY
    ]
    assert relayed
    assert set(relayed) == {PathResult.NACK}


def test_stale_record_does_not_revive_a_failed_member() -> None:
    world, nodes = local_cluster(4)
    older = nodes[3].engine.local.record
    world.perform_request(nodes[3], nodes[3].engine.set_tags(world.now, {"a": "b"}, ()))
    world.run(2.0)
    last = nodes[3].engine.local.record
    world.crash(nodes[3])
    assert world.run_until(lambda: all_see(nodes[:3], nodes[3], Status.FAILED), 30.0)
    began = world.now
    for stale in (older, last):
        deliver(world, nodes[1], nodes[0], Claim(stale))
        world.run(5.0)
    assert all_see(nodes[:3], nodes[3], Status.FAILED)
    assert not [change for node in nodes[:3] for change in node.changes if change.at >= began]


@pytest.mark.slow
def test_cluster_recovers_from_a_mass_restart_without_joins() -> None:
    world, nodes = lan_cluster(20)
    for node in nodes:
        world.crash(node)
    world.run(30.0)
    for node in nodes:
        world.restart(node)
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None


def test_isolated_node_finds_failed_peers_after_a_restart() -> None:
    """Its disk keeps every contact, including those that it declared failed."""
    world, nodes = local_cluster(5)
    world.network.cut(nodes[:1], nodes[1:])
    assert world.run_until(lambda: all(status(nodes[0], node) is Status.FAILED for node in nodes[1:]), 120.0)
    world.crash(nodes[0])
    world.network.heal()
    world.restart(nodes[0])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


@pytest.mark.slow
def test_partially_reachable_node_causes_no_other_failures() -> None:
    world, nodes = lan_cluster(9)
    world.network.cut(nodes[:1], nodes[1:5])
    world.run(300.0)
    assert {change.id for change in failures(nodes[1:])} <= {nodes[0].id}
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None


@pytest.mark.slow
def test_node_with_heavy_packet_loss_causes_no_other_failures() -> None:
    """With 90% loss its refutations travel over streams, so it remains a member."""
    world, nodes = lan_cluster(6)
    world.network.block_datagrams(nodes[0], 0.9)
    world.run(300.0)
    assert failures(nodes) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, 2, 3])
def test_cpu_starved_nodes_do_not_flap(seed: int) -> None:
    world, nodes = lan_cluster(8, seed)
    rng = Random(seed)
    for _ in range(200):
        world.pause(rng.choice(nodes), 0.4 + 0.6 * rng.random())
        world.run(0.5)
    assert failures(nodes) == []
    world.run(10.0)
    assert all_alive(nodes)


@pytest.mark.parametrize("size", [2, 3, 5])
def test_short_stall_causes_no_accusations(size: int) -> None:
    world, nodes = local_cluster(size)
    for _ in range(20):
        world.pause(nodes[1], 0.7)
        world.run(3.3)
    assert not [change for node in nodes for change in changes(node, ChangeKind.FAILED)]
    assert not changes(nodes[1], ChangeKind.SUSPECT)
    assert nodes[1].engine.counters.stalls > 0


@pytest.mark.parametrize("size", [2, 3, 5])
def test_node_recovers_from_a_long_stall_within_5_s_and_accuses_no_member(size: int) -> None:
    """The others correctly declare it failed during the stall."""
    world, nodes = local_cluster(size)
    began = world.now
    world.pause(nodes[1], 20.0)
    world.run(20.0)
    assert all_see(nodes, nodes[1], Status.FAILED)
    took = world.run_until(lambda: all_alive(nodes), 5.0)
    assert took is not None
    world.run(60.0)
    assert all_alive(nodes)
    assert not changes(nodes[1], ChangeKind.SUSPECT, since=began)
    assert not [c for node in nodes for c in changes(node, ChangeKind.SUSPECT, since=began) if c.id != nodes[1].id]


def test_stall_raises_the_stalled_nodes_awareness() -> None:
    world, nodes = local_cluster(3)
    world.pause(nodes[0], 20.0)
    world.run(20.0)
    assert nodes[0].engine.context.awareness.score > 0


@pytest.mark.slow
def test_blocked_udp_causes_no_failures_while_tcp_works() -> None:
    """One node can use only streams for five minutes, and still receives updates."""
    world, nodes = local_cluster(5)
    world.network.block_datagrams(nodes[2])
    world.run(300.0)
    assert failures(nodes) == []
    assert not [change for node in nodes for change in changes(node, ChangeKind.SUSPECT)]
    world.perform_request(nodes[0], nodes[0].engine.set_tags(world.now, {"a": "b"}, ()))
    assert world.run_until(lambda: all_alive(nodes), 20.0) is not None


def test_restart_faster_than_detection_emits_an_event() -> None:
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    world.restart(nodes[3])
    world.run(2.0)
    for node in nodes[:3]:
        assert len(changes(node, ChangeKind.RESTART, nodes[3])) == 1
        assert not changes(node, ChangeKind.FAILED)


@pytest.mark.slow
def test_gossip_about_a_dead_member_stops() -> None:
    world, nodes = local_cluster(5)
    world.crash(nodes[4])
    world.run(120.0)
    assert [len(node.engine.gossip.queue) for node in nodes[:4]] == [0] * 4
    rounds = [node.engine.counters.gossip_rounds for node in nodes[:4]]
    world.run(600.0)
    assert [node.engine.counters.gossip_rounds for node in nodes[:4]] == rounds


def test_mutually_failed_nodes_send_little_traffic() -> None:
    """Retries are rate limited during the partition, and recovery takes only a few packets."""
    world, nodes = local_cluster(2)
    world.network.cut(nodes[:1], nodes[1:])
    world.run(60.0)
    assert all_see(nodes, nodes[0], Status.FAILED)
    assert all_see(nodes, nodes[1], Status.FAILED)
    before = sent(nodes)
    world.run(100.0)
    assert sent(nodes) - before <= 2 * (100 / 10 + 1)
    world.network.heal()
    before = sent(nodes)
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None
    world.run(5.0)
    assert sent(nodes) - before <= 80


def test_one_way_partition_does_not_cause_a_packet_storm() -> None:
    world, nodes = local_cluster(2)
    world.network.cut(nodes[:1], nodes[1:], both_ways=False)
    world.run(60.0)
    before = sent(nodes)
    world.run(300.0)
    assert sent(nodes) - before <= 2 * 300
    assert max(node.engine.counters.refutations for node in nodes) <= 60
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None


def test_disconnected_node_reaches_maximum_awareness() -> None:
    world, nodes = lan_cluster(5)
    world.network.cut(nodes[:1], nodes[1:])
    scores = set()
    for _ in range(300):
        world.run(0.1)
        scores.add(nodes[0].engine.context.awareness.score)
    assert max(scores) == 7


def test_evidence_names_the_accuser_and_the_probe_attempts() -> None:
    """Checks both a subject that refuted and observers that declared a failure."""
    world, nodes = local_cluster(4)
    deliver(world, nodes[1], nodes[0], accusation(nodes[1], nodes[0], nodes[0].engine.local.incarnation))
    assert [(note.event, note.by) for note in nodes[0].engine.own_member.evidence] == [("refuted", nodes[1].id)]
    world.crash(nodes[3])
    world.run(30.0)
    for node in nodes[:3]:
        member = node.engine.membership.get(nodes[3].id)
        assert member is not None
        events = {note.event for note in member.evidence}
        assert {"member-suspect", "member-failed"} <= events
    tried = [
        path.kind
        for node in nodes[:3]
        for note in node.engine.membership.get(nodes[3].id).evidence  # type: ignore[union-attr]
        for path in note.paths
    ]
    assert set(tried) == {PathKind.DIRECT, PathKind.RELAY, PathKind.STREAM}


@pytest.mark.parametrize(
    ("profile", "longest_s"), [(Settings.local(), 8.0), (Settings.lan(), 10.0)], ids=["local", "lan"]
)
@pytest.mark.parametrize("seed", range(6))
def test_crash_in_a_cluster_of_five_is_detected_in_time(profile: Settings, longest_s: float, seed: int) -> None:
    """The member is failed everywhere within 10 s (8 s in the local profile), and alive within 3 s of returning."""
    world = World(seed, profile, transport=ObjectTransport)
    nodes = world.cluster(5)
    world.run(seed * 1.37)
    world.crash(nodes[2])
    others = [*nodes[:2], *nodes[3:]]
    assert world.run_until(lambda: all_see(others, nodes[2], Status.FAILED), longest_s) is not None
    world.restart(nodes[2])
    assert world.run_until(lambda: all_alive(nodes), 3.0) is not None


def test_single_node_sends_nothing_and_has_no_timers() -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    node = world.add()
    world.run(60.0)
    assert node.engine.own_member.status is Status.ALIVE
    assert node.sent == 0
    assert node.engine.next_deadline() is None


@pytest.mark.parametrize("size", [2, 3])
def test_tiny_cluster_uses_the_minimum_suspicion_timeout(size: int) -> None:
    """With two or three members, no other member could confirm the suspicion."""
    world, nodes = lan_cluster(size)
    world.crash(nodes[0])
    longest = 4.0 + (2 * size - 1) * 1.0 + 2.0
    assert world.run_until(lambda: all_see(nodes[1:], nodes[0], Status.FAILED), longest) is not None


@pytest.mark.slow
def test_crash_of_a_third_of_the_cluster_is_detected_in_seconds() -> None:
    """An observer whose relays also died must try others, or detection can take 45 s."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(60)
    world.run(20.0)
    dead, rest = nodes[:20], nodes[20:]
    for node in dead:
        world.crash(node)
    took_s = world.run_until(lambda: all(all_see(rest, node, Status.FAILED) for node in dead), 60.0)
    assert took_s is not None
    assert took_s < 20.0
    assert not any(failures(rest, node) for node in rest)
