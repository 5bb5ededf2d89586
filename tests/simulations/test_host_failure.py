"""Dead hosts, racks and partitions get the host timeout. Pauses and short outages fail nobody."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from shoal.protocol.swim.detector.corroboration import Reason
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.values.evidence import Cause, is_host_silent
from shoal.protocol.wire.message import Claim
from shoal.simulations.checkers import Watch
from shoal.simulations.checkers.verdict import VerdictInTime
from shoal.simulations.world import Node, ObjectTransport, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import deliver
from tests.support.effort import long_cases

FAULT_AT = 2.0
both_transports = pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])


@contextmanager
def cluster(size: int, transport=ObjectTransport, **settings) -> Iterator[tuple[World, list[Node]]]:
    """Yield a settled cluster, and check the timing of its verdicts afterward."""
    world = World(1, Settings.lan(**settings), transport=transport)
    nodes = world.settled(size)
    watch = Watch(world, (VerdictInTime,))
    world.watch(watch)
    world.run(FAULT_AT)
    yield world, nodes
    assert not watch.finish()


def changes(nodes: list[Node], kind: ChangeKind = ChangeKind.FAILED) -> list[Change]:
    return [change for node in nodes for change in node.changes if change.kind is kind]


@pytest.mark.slow
@both_transports
@pytest.mark.parametrize(("setting", "timeout_s"), [(None, 4), (2, 2), (45, 45)])
def test_dead_host_gets_the_host_timeout(transport, setting, timeout_s):
    with cluster(20, transport, host_timeout_s=setting) as (world, (victim, *survivors)):
        world.crash(victim, host=True)
        world.run(timeout_s + 8)
    for node in survivors:
        (suspected,), (failed,) = changes([node], ChangeKind.SUSPECT), changes([node])
        assert failed.at - suspected.at == pytest.approx(timeout_s)
        assert failed.evidence.cause is Cause.HOST_SILENT


@pytest.mark.slow
@pytest.mark.parametrize(("size", "dead"), [(40, 10), *long_cases((100, 25))])
def test_dead_rack_is_found_at_once(size, dead):
    with cluster(size) as (world, nodes):
        for victim in nodes[:dead]:
            world.crash(victim, host=True)
        world.run(9)
    assert len(changes(nodes[dead:])) == dead * (size - dead)
    assert {change.id for change in changes(nodes, ChangeKind.SUSPECT)} == {node.id for node in nodes[:dead]}


@pytest.mark.slow
def test_each_half_of_a_split_fails_only_the_other_and_stays_healthy():
    with cluster(60) as (world, nodes):
        left, right = nodes[:30], nodes[30:]
        world.network.cut(left, right)
        world.run(12)
    for own, other in ((left, right), (right, left)):
        assert len(changes(own)) == 30 * 30
        assert {change.id for change in changes(own, ChangeKind.SUSPECT)} == {node.id for node in other}
    assert not any(change.evidence.awareness for change in changes(nodes))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "cut", "outage_s", "setting"),
    [(100, 1, 3, None), (40, 10, 3, None), (10, 1, 28, 30), *long_cases((100, 25, 3, None))],
)
def test_outage_shorter_than_the_host_timeout_fails_nobody(size, cut, outage_s, setting):
    with cluster(size, host_timeout_s=setting) as (world, nodes):
        world.network.cut(nodes[:cut], nodes[cut:])
        world.run(outage_s)
        world.network.heal()
        world.run(12)
    assert changes(nodes, ChangeKind.SUSPECT)
    assert not changes(nodes)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("transport", "size"), [(ObjectTransport, 100), (SealedTransport, 30), *long_cases((SealedTransport, 100))]
)
@pytest.mark.parametrize("accept_queue", [128, 8])
def test_six_second_pause_fails_nobody_even_with_a_full_accept_queue(transport, size, accept_queue, monkeypatch):
    monkeypatch.setattr("shoal.simulations.world.node.ACCEPT_QUEUE_MAX", accept_queue)
    with cluster(size, transport, host_timeout_s=2) as (world, nodes):
        world.pause(nodes[0], 6)
        world.run(12)
    assert changes(nodes, ChangeKind.SUSPECT)
    assert not changes(nodes)


@pytest.mark.slow
def test_long_host_timeout_applies_to_a_hung_process():
    """It cannot be told from a dead host behind a proxy."""
    with cluster(10, host_timeout_s=60) as (world, nodes):
        world.pause(nodes[0], 100)
        world.run(60)
        assert not changes(nodes)
        world.run(15)
    assert len(changes(nodes)) == 9


@pytest.mark.slow
def test_container_that_restarts_within_a_raised_grace_period_keeps_lifeguards_minimum():
    with cluster(30, restart_grace_s=30) as (world, nodes):
        world.crash(nodes[0], host=True)
        while not changes(nodes, ChangeKind.SUSPECT) and world.now < 20:
            world.run(0.1)
        world.run(5)
        world.restart(nodes[0])
        world.run(6)
    assert not changes(nodes)


@pytest.mark.slow
@pytest.mark.parametrize(("grace_s", "setting", "timeout_s"), [(0, None, 4), (5, None, 5), (30, None, 5.2), (30, 3, 3)])
def test_restart_grace_raises_only_the_default_host_timeout(grace_s, setting, timeout_s):
    with cluster(20, restart_grace_s=grace_s, host_timeout_s=setting) as (world, (victim, observer, *_)):
        world.crash(victim, host=True)
        world.run(14)
    (suspected,), (failed,) = changes([observer], ChangeKind.SUSPECT), changes([observer])
    assert failed.at - suspected.at == pytest.approx(timeout_s, abs=0.01)


def test_ring_check_yields_to_the_probe_cycle():
    with cluster(4, watch_connections=False) as (world, (observer, *others)):  # no heartbeat starts another check
        for node in others:
            world.crash(node, host=True)
        engine = observer.engine
        assert world.run_until(lambda: engine.prober.current and engine.prober.current.timed_out, 5.0, 0.01) is not None
        engine.corroborator.check(observer.now(world.now), engine.prober.current.subject, Reason.RING)
        assert len(engine.corroborator) == 0


@pytest.mark.slow
def test_survivors_of_a_rack_dial_only_a_few_victims():
    with cluster(40) as (world, nodes):
        for victim in nodes[:15]:
            world.crash(victim, host=True)
        world.run(10)
    verdicts = changes(nodes)
    assert len(verdicts) == 15 * 25
    assert sum(is_host_silent(change.evidence.paths) for change in verdicts) < 5 * 25


def test_ring_spreads_accusations_that_gossip_misses(monkeypatch):
    monkeypatch.setattr("shoal.protocol.swim.gossip.gossiper.Gossiper.broadcast", lambda *_: None)
    monkeypatch.setattr("shoal.protocol.swim.sync.anti_entropy.AntiEntropy.is_due", lambda *_: False)
    with cluster(12) as (world, nodes):
        for node in nodes:
            node.engine.prober.stop()
        for victim in nodes[:2]:
            world.crash(victim, host=True)
            report_silent(world, nodes[1 - victim.index], victim, nodes[-1])
        world.run(1)
    assert len(changes(nodes, ChangeKind.SUSPECT)) == 2 * 10


@pytest.mark.slow
@pytest.mark.parametrize("dead", [0, 6])
def test_group_of_false_accusations_fails_no_reachable_member(dead):
    with cluster(24) as (world, nodes):
        for victim in nodes[:dead]:
            world.crash(victim, host=True)
        world.run(4)
        for healthy in nodes[6:12]:
            report_silent(world, nodes[-1], healthy, nodes[-2])
        world.run(12)
    assert {change.id for change in changes(nodes)} == {node.id for node in nodes[:dead]}


def test_accusation_from_the_far_side_of_a_split_shares_no_evidence():
    with cluster(16) as (world, (observer, neighbor, *others)):
        for victim in others[:6]:
            world.crash(victim, host=True)
            report_silent(world, neighbor, victim, observer)
        report_silent(world, others[0], neighbor, observer)
        report_silent(world, others[-1], others[1], observer)
        assert observer.engine.suspicions.mass_failure.shares_evidence(others[1].id)
        assert not observer.engine.suspicions.mass_failure.shares_evidence(neighbor.id)


@pytest.mark.slow
def test_cut_off_observer_has_no_witness_for_a_group():
    with cluster(24) as (world, (observer, *others)):
        world.network.cut([observer], others)
        for healthy in others[:6]:
            report_silent(world, others[-1], healthy, observer)
        world.run(20)
    assert not changes([observer])


@pytest.mark.slow
def test_witness_still_counts_after_its_host_is_removed():
    with cluster(60) as (world, (observer, accuser, late, *others)):
        rack = others[:5]
        for victim in rack:
            world.crash(victim, host=True)
            report_silent(world, accuser, victim, observer)
        world.run(2.5)
        world.crash(late, host=True)
        report_silent(world, accuser, late, observer)
        world.run(2)
        for victim in rack:
            member = observer.engine.membership.get(victim.id)
            observer.engine.reaper.reap(observer.now(world.now), member, member.gone_at)
        world.run(3)
    verdict = changes([observer])[-1]
    assert verdict.id == late.id
    assert verdict.evidence.cause is Cause.HOST_SILENT
    assert not is_host_silent(verdict.evidence.paths)


def test_lone_survivor_of_a_mass_exit_waits_for_no_confirmations():
    with cluster(8) as (world, (survivor, *others)):
        for victim in others:
            world.crash(victim)
        world.run(8)
    assert len(changes([survivor])) == 7


def report_silent(world, accuser, subject, observer):
    accusation = accuser.engine.suspicions.accuser.accuse(accuser.engine.membership.get(subject.id), host_silent=True)
    deliver(world, accuser, observer, Claim(accusation))
