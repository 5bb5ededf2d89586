"""What an insider, who holds the cluster key, can do, and what it cannot."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.wire.message import Claim, Forgotten, Packet
from tests.protocol.wire.sample import author
from tests.simulations.playbook import (
    accusation,
    all_alive,
    all_see,
    deliver,
    failures,
    lan_cluster,
    local_cluster,
    sent,
)
from tests.support.effort import long_cases

MINUTES_10_S = 600


@pytest.mark.slow
@pytest.mark.parametrize("lasts_s", [60, *long_cases(MINUTES_10_S)])
def test_persistent_accuser_fails_no_member(lasts_s: int) -> None:
    """It accuses the newest incarnation every 10 ms. The number of refutations stays bounded."""
    world, nodes = lan_cluster(5)
    evil, victim = nodes[4], nodes[1]
    packets = sent(nodes)
    for turn in range(lasts_s * 100):
        deliver(world, evil, nodes[turn % 4], accusation(evil, victim, victim.engine.local.incarnation))
        world.run(0.01)
    assert failures(nodes) == []
    assert victim.engine.counters.refutations <= 2 * lasts_s + 40
    assert sent(nodes) - packets <= 5 * lasts_s * 40
    world.run(60.0)
    assert all_alive(nodes)


@pytest.mark.slow
def test_repeated_forgotten_messages_cause_bounded_refutations() -> None:
    world, nodes = lan_cluster(3)
    victim = nodes[1]
    for _ in range(6_000):
        notice = Forgotten(victim.id, victim.engine.local.incarnation)
        deliver(world, nodes[2], victim, packet=Packet((notice,)))
        world.run(0.01)
    assert victim.engine.counters.refutations <= 2 * 60 + 40
    assert failures(nodes) == []


@pytest.mark.slow
def test_repeated_evictions_remove_no_member() -> None:
    """Evicting an alive member has no visible effect, and refutations are rate limited."""
    world, nodes = lan_cluster(4)
    victim, evil = nodes[1], nodes[3]
    for turn in range(6_000):
        member = evil.engine.membership.get(victim.id)
        assert member is not None
        deliver(world, evil, nodes[turn % 3], evil.engine.suspicions.accuser.evict(world.now, member, prune=True))
        world.run(0.01)
    world.run(10.0)
    assert all_alive(nodes)
    assert victim.engine.counters.refutations <= 2 * 70 + 40
    assert not [c for node in nodes for c in node.changes if c.kind in (ChangeKind.LEAVE, ChangeKind.REAP)]


def test_many_accusers_cannot_shorten_a_suspicion_below_the_minimum() -> None:
    """A hundred identities accuse a member that is cut off: it still has alpha * interval."""
    world, nodes = lan_cluster(4)
    victim = nodes[3]
    world.network.cut(nodes[:3], [victim])
    began = world.now
    incarnation = victim.engine.local.incarnation
    for index in range(1, 101):
        deliver(world, nodes[1], nodes[0], Claim(author(index).accuse(victim.id, incarnation)))
    world.run(3.9)
    assert failures(nodes, victim) == []
    world.run(0.3)
    assert [round(change.at - began, 3) for change in failures(nodes[:1], victim)] == [4.0]


@pytest.mark.slow
def test_hundred_persistent_accusers_fail_no_member() -> None:
    """Identities are free, so a different one accuses the newest incarnation every 10 ms for a minute."""
    world, nodes = lan_cluster(5)
    victim, crowd = nodes[1], [author(100 + index) for index in range(100)]
    for turn in range(6_000):
        claim_of_failure = crowd[turn % 100].accuse(victim.id, victim.engine.local.incarnation)
        deliver(world, nodes[4], nodes[turn % 4], Claim(claim_of_failure))
        world.run(0.01)
    assert failures(nodes) == []
    assert victim.engine.counters.refutations <= 2 * 60 + 40
    world.run(10.0)
    assert all_alive(nodes)


def test_one_of_two_processes_with_the_same_identity_exits() -> None:
    world, nodes = local_cluster(4)
    twin = world.twin(nodes[3], Address("10.9.9.9", 7_000))
    assert world.run_until(lambda: nodes[3].cloned or twin.cloned, 30.0) is not None


def test_accusation_by_a_barely_known_accuser_is_refuted() -> None:
    world, nodes = local_cluster(4)
    claim_of_failure = Claim(author(9).accuse(nodes[2].id, nodes[2].engine.local.incarnation))
    deliver(world, nodes[1], nodes[0], Claim(author(9).record(5)), claim_of_failure)
    world.run(5.0)
    assert all_alive(nodes)
    assert nodes[2].engine.counters.refutations == 1


def test_accusation_of_an_unknown_incarnation_or_member_is_ignored() -> None:
    world, nodes = local_cluster(4)
    began, incarnation = world.now, nodes[2].engine.local.incarnation
    for strange in (incarnation - 1, incarnation + 1, incarnation + 10**9):
        deliver(world, nodes[1], nodes[0], accusation(nodes[1], nodes[2], strange))
    deliver(world, nodes[1], nodes[0], accusation(nodes[1], author(9).id, 1))
    world.run(10.0)
    assert not [change for node in nodes for change in node.changes if change.at >= began]
    assert nodes[2].engine.counters.refutations == 0


def test_backdated_accusation_does_not_fail_a_live_member() -> None:
    world, nodes = local_cluster(4)
    victim = nodes[2]
    for age_s in (3_600, 86_399, 86_400, 10**9):
        claim = accusation(nodes[1], victim, victim.engine.local.incarnation)
        deliver(world, nodes[1], nodes[0], Claim(claim.statement, age_s))
        world.run(5.0)
    assert failures(nodes) == []
    assert all_alive(nodes)


def test_insider_equivocator_converges() -> None:
    """Each half of the cluster gets a different record for the same incarnation."""
    world, nodes = local_cluster(6)
    world.run(10.0)
    liar = author(200)
    one = liar.record(7, name="liar", tags={"say": "one"})
    two = liar.record(7, name="liar", tags={"say": "two"}, start=2)
    deliver(world, nodes[1], nodes[0], Claim(one))
    deliver(world, nodes[3], nodes[5], Claim(two))
    assert world.run_until(lambda: len({node.engine.membership.hash.digest for node in nodes}) == 1, 60.0) is not None
    held = {node.engine.membership.get(liar.id).record.raw for node in nodes}  # type: ignore[union-attr]
    assert len(held) == 1


def test_insider_corrections_to_one_sender_are_bounded() -> None:
    """A thousand stale claims in a second are answered at most twice."""
    world, nodes = local_cluster(3)
    stale = nodes[2].engine.local.record
    world.perform_request(nodes[2], nodes[2].engine.set_tags(world.now, {"a": "b"}, ()))
    world.run(2.0)
    before = nodes[0].engine.counters.corrections
    for _ in range(1_000):
        deliver(world, nodes[1], nodes[0], Claim(stale))
        world.run(0.001)
    assert 1 <= nodes[0].engine.counters.corrections - before <= 2


def test_replayed_records_and_accusations_change_nothing() -> None:
    world, nodes = local_cluster(4)
    old = nodes[2].engine.local.record
    claim_of_failure = accusation(nodes[1], nodes[2], old.incarnation)
    deliver(world, nodes[1], nodes[0], claim_of_failure)
    world.run(3.0)
    began = world.now
    for claim in (Claim(old), claim_of_failure):
        deliver(world, nodes[1], nodes[3], claim)
    world.run(3.0)
    assert not [change for node in nodes for change in node.changes if change.at >= began]
    assert all_see(nodes, nodes[2], Status.ALIVE)
