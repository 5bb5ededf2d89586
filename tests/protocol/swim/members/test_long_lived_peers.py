"""Long-lived peers are still probed and still get gossip during a Sybil attack."""

from collections import Counter
from random import Random

import pytest

from shoal.protocol.swim.detector.probe_ring import ProbeOrder
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.long_lived_peers import LONG_LIVED_MAX, LONG_LIVED_MIN_S, LongLivedPeers
from shoal.protocol.ulid import MemberId
from tests.protocol.swim.bench import FIRST, ME, PEER, SUBJECT, deliver_claim, started
from tests.protocol.wire.sample import author

LATE = LONG_LIVED_MIN_S + 1.0
CROWD = [author(1_000 + number) for number in range(400)]


def crowded() -> Engine:
    """Return an engine that knew two members for ten minutes, and hundreds for a moment."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.context.long_lived_peers.refresh(LATE)
    for who in CROWD:
        deliver_claim(engine, LATE, who.record(FIRST))
    engine.context.long_lived_peers.refresh(LATE)
    return engine


def test_small_cluster_does_not_prefer_long_lived_peers() -> None:
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.context.long_lived_peers.refresh(LATE)
    assert len(engine.context.long_lived_peers) == 2
    assert (engine.context.long_lived_peers.sample(), engine.context.long_lived_peers.next_probe_target()) == (
        None,
        None,
    )


def test_restart_during_a_sybil_attack_finds_long_lived_peers_immediately() -> None:
    """The node finds them among its stored contacts. Sampling eight members at a time would take hours."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    for who in CROWD:
        deliver_claim(engine, LATE, who.record(FIRST))
    engine.context.long_lived_peers.refresh(LATE)
    assert len(engine.context.long_lived_peers) == 2


def test_half_of_the_probes_target_long_lived_peers() -> None:
    """They get their probes in round robin. The successor gets a third, and the rest are for all members."""
    order = ProbeOrder(crowded().context, is_skipped=lambda *_: False)
    for who in CROWD:
        order.add(who.id)
    counts = Counter(order.next(0.0) for _ in range(120))
    assert counts[SUBJECT.id] == 30
    assert counts[PEER.id] == 30 + 40  # it is also the successor
    assert len(counts) == 2 + 20


def test_suspect_successor_gets_half_of_the_ring_and_none_of_the_long_lived_share() -> None:
    engine = crowded()
    deliver_claim(engine, LATE, PEER.accuse(CROWD[0].id, FIRST))
    order = ProbeOrder(engine.context, is_skipped=lambda *_: False)
    for who in CROWD[1:]:
        order.add(who.id)
    counts = Counter(order.next(0.0) for _ in range(120))
    assert counts[SUBJECT.id] == 30
    assert counts[CROWD[0].id] == 10
    assert len(counts) == 3 + 10


@pytest.mark.slow
def test_failed_long_lived_peer_is_skipped_and_a_revoked_one_is_dropped() -> None:
    engine = crowded()
    known = engine.context.long_lived_peers
    member = engine.membership.get(SUBJECT.id)
    assert member is not None
    engine.membership.mark_failed(LATE, member)
    known.refresh(LATE)
    assert len(known) == 2
    assert {known.sample() for _ in range(9)} == {PEER.id}
    deliver_claim(engine, LATE, PEER.revoke(SUBJECT.id, 5))
    known.refresh(LATE)
    assert len(known) == 1


def test_gossip_has_a_long_lived_peer_among_its_targets() -> None:
    engine = crowded()
    rounds = [engine.gossip._choose_targets(LATE) for _ in range(50)]
    assert all({PEER.id, SUBJECT.id} & set(targets) for targets in rounds)
    assert all(len(set(targets)) == engine.context.settings.gossip_fanout for targets in rounds)


@pytest.mark.slow
@pytest.mark.parametrize("size", [500, 1_000])
def test_load_is_even_when_all_members_are_long_lived(size: int) -> None:
    engine = started(ME, None, *(author(2_000 + number).record(FIRST) for number in range(size)))
    drawn: Counter[MemberId] = Counter()
    for seed in range(size):
        known = LongLivedPeers(engine.membership, engine.context.book, Random(seed), engine.context.member_s)
        known.refresh(LATE)
        assert len(known) == LONG_LIVED_MAX
        drawn.update(known._ids)
    assert len(drawn) == size
    assert max(drawn.values()) < 2 * LONG_LIVED_MAX


@pytest.mark.slow
def test_peers_may_return_after_their_slots_were_refilled() -> None:
    crowd = CROWD[: 2 * LONG_LIVED_MAX]
    engine = started(ME, None, *(who.record(FIRST) for who in crowd))
    known = engine.context.long_lived_peers
    lost = known.refresh(LATE)[:10]
    for id in lost:
        engine.membership.mark_failed(LATE, engine.membership.get(id))
    known.refresh(LATE)
    for who in crowd:
        if who.id in lost:
            deliver_claim(engine, LATE, who.record(FIRST + 1))
    assert len(known.refresh(LATE)) == LONG_LIVED_MAX + len(lost)
