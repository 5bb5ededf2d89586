"""Which requests start a sync, which wait, and how long a node leaves a difference to the relay tree."""

import pytest

from shoal.protocol.swim.effects import Dial
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.peer_table import Input
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.swim.sync.scheduler import PENDING_MAX
from shoal.protocol.swim.timers import Timer
from tests.protocol.swim.bench import ME, PEER, SUBJECT, only, started
from tests.protocol.swim.sync.quiet import end_sync, quiet_pair
from tests.protocol.wire.sample import author


def dials(engine):
    return only(Dial, engine.context.drain())


def with_peers(count):
    peers = [author(number) for number in range(100, 100 + count)]
    return started(ME, None, *(peer.record(5) for peer in peers)), [peer.id for peer in peers]


@pytest.mark.parametrize("reason", SyncReason)
def test_sync_is_counted_by_reason_and_runs_once_per_peer(reason):
    engine = quiet_pair()
    for now in (0.0, 2.0):
        engine.syncs.request(now, PEER.id, reason)
    assert len(dials(engine)) == engine.counters.syncs == 1
    assert engine.counters.syncs_by_reason == {reason.value: 1}


def test_member_without_the_tree_gets_one_more_sync_for_all_facts_that_arrive_during_one():
    engine = quiet_pair()
    for now in (0.0, 0.01, 0.02):
        engine.context.publish(now, MemberEvent.LACKS_FACTS, PEER.id)
    (first,) = dials(engine)
    end_sync(engine, 0.03, first.stream, PEER.id)
    while (now := engine.next_deadline()) < 1.3:
        engine.handle_timer(now)
    assert engine.counters.syncs_by_reason == {"push_to_older": 2}
    assert engine.context.timers.deadline(Timer.SYNC_PENDING) is None


def test_pending_requests_are_bounded_and_end_with_a_leave():
    engine, ids = with_peers(PENDING_MAX + 5)
    for id in ids:
        engine.syncs.request(0.0, id, SyncReason.PUSH_WITHOUT_TREE)
    assert len(engine.syncs.pending) == PENDING_MAX
    engine.leave(0.0)
    engine.syncs.begin_pending(2.0)
    assert not engine.syncs.pending
    assert not dials(engine)


def test_dials_that_hang_on_dead_hosts_hold_up_no_repair():
    engine, ids = with_peers(5)
    for second, id in enumerate(ids):
        engine.syncs.request(second, id, SyncReason.UNREACHABLE)
    assert len(dials(engine)) == 3
    engine.syncs.request(4.0, ids[0], SyncReason.RECONNECTED)
    assert len(dials(engine)) == 1


def first_sync_at(engine, facts_move_until):
    for half in range(80):
        now = half / 2
        engine.context.facts_moved_at = min(now, facts_move_until)
        engine.anti_entropy.consider_hash(now, PEER.id, 1)
        if dials(engine):
            return now
    return None


@pytest.mark.parametrize(("facts_move_until", "expected"), [(0.0, 1.0), (1.0, 2.0), (99.0, 3.0)])
def test_awaited_facts_are_left_to_the_tree_for_a_bounded_time(facts_move_until, expected):
    engine = quiet_pair()
    engine.context.peers.apply(0.0, Input.APPEARED, [SUBJECT.id])
    assert first_sync_at(engine, facts_move_until) == expected


@pytest.mark.parametrize(("load", "expected"), [(0, 3.0), (2, 9.0), (99, 24.0)])
def test_overloaded_host_waits_longer_for_facts_in_flight(load, expected):
    engine = quiet_pair()
    engine.context.awareness.set_floor(load)
    assert first_sync_at(engine, 99.0) == expected


def test_overloaded_host_starts_fewer_syncs():
    engine, ids = with_peers(4)
    engine.context.awareness.set_floor(2)
    for second, id in enumerate(ids):
        engine.syncs.request(second, id, SyncReason.RECONNECTED)
    assert [dial.to for dial in dials(engine)] == [ids[0], ids[3]]
