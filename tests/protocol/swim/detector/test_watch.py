"""Watch connections: which members are watched, what a close leads to, and how connections are replaced."""

from collections import Counter
from itertools import pairwise

import pytest

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.corroboration import DIALS_MAX
from shoal.protocol.swim.detector.watch import BACKOFF_MAX_INTERVALS, WATCHED_COUNT, WATCHERS_MAX
from shoal.protocol.swim.effects import Send, StreamClose
from shoal.protocol.swim.leave import LEAVE_FANOUT
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId, compose_ulid
from shoal.protocol.wire.message import Ack, Nack
from shoal.protocol.wire.statement import CAN_WATCH, CAPABILITIES
from tests.protocol.swim.bench import FIRST, SUBJECT, advance, deliver_message, only, status
from tests.protocol.swim.detector.effects import CROWD, pings, requests, verdict_at
from tests.protocol.swim.detector.watch_bench import CLOSED_AT, SECOND, THIRD, dials, merge, quiet, record, watching
from tests.protocol.wire.sample import Author, author

BY_ID = {who.id: who for who in (SUBJECT, *CROWD)}


def closes(effects):
    return [close.stream for close in only(StreamClose, effects)]


def closed(**arguments):
    """Close the watch connection to SUBJECT. Return the engine, its ping and the stream of its probe."""
    engine, streams = watching(**arguments)
    effects = engine.handle_stream_closed(CLOSED_AT, streams[SUBJECT.id], None, "reset by peer")
    (ping,) = pings(effects)
    return engine, ping, dials(effects, Purpose.PING)[SUBJECT.id].stream


def exited(**arguments):
    """Return an engine that saw SUBJECT's connection close, its port refuse, and every relay send a nack."""
    engine, _, stream = closed(**arguments)
    for relay, request in requests(engine.handle_port_refused(CLOSED_AT, stream, "refused")).items():
        deliver_message(engine, CLOSED_AT, Nack(request.number), sender=BY_ID[relay])
    return engine


def accept(engine, who, now=CLOSED_AT):
    stream = engine.new_stream()
    return stream, closes(engine.handle_stream_opened(now, stream, who.id, Purpose.WATCH))


def assert_nobody_accused(engine):
    advance(engine, 40.0)
    assert (status(engine), engine.counters.suspicions, len(engine.corroborator)) == (Status.ALIVE, 0, 0)


# --- choosing successors ------------------------------------------------------------------------


def choices(members):
    return {me.id: set(dials(advance(quiet(me, [who for who in members if who != me]), 0.5))) for me in members}


@pytest.mark.parametrize("count", [1, 2, 3, 7])
def test_every_member_has_two_watchers(count):
    members = CROWD[:count]
    chosen = choices(members)
    watchers = Counter(id for ids in chosen.values() for id in ids)
    assert [watchers[who.id] for who in members] == [min(WATCHED_COUNT, count - 1)] * count
    assert not any(id in ids for id, ids in chosen.items())


def test_join_changes_the_choice_of_only_two_members():
    before, after = choices(CROWD[:3] + CROWD[4:]), choices(CROWD)
    assert [id for id in before if before[id] != after[id]] == [CROWD[1].id, CROWD[2].id]


def test_ring_ignores_the_timestamp_of_an_id():
    late = Author(SUBJECT.key, MemberId(compose_ulid(1_800_000_000_000, SUBJECT.id[6:])))
    assert set(dials(advance(quiet(others=(late, *CROWD)), 0.5))) == {late.id, SECOND.id}


def test_member_without_the_capability_is_skipped_until_it_is_upgraded():
    engine = quiet(others=CROWD)
    merge(engine, 0.0, SUBJECT.record(FIRST))
    first = dials(advance(engine, 0.5))
    assert set(first) == {SECOND.id, THIRD.id}
    merge(engine, 0.5, record(SUBJECT, FIRST + 1, start=2))
    effects = advance(engine, 1.0)
    assert (set(dials(effects)), closes(effects)) == ({SUBJECT.id}, [first[THIRD.id].stream])


def test_no_timer_runs_while_the_successors_stay_the_same():
    engine, streams = watching()
    merge(engine, 1.0, record(author(50)))
    merge(engine, 1.0, record(SUBJECT, FIRST + 1, begun=FIRST, tags={"role": "web"}))
    merge(engine, 1.0, record(THIRD, FIRST + 1, has_left=True))
    assert engine.context.timers.deadline(Timer.WATCH) is None
    assert engine.watches.watched == dict.fromkeys(streams, 0.5)


@pytest.mark.parametrize("change", [{"start": 2}, {"begun": FIRST, "address": Address("10.9.9.9", 7946)}])
def test_successor_that_restarts_or_moves_is_dialed_again(change):
    engine, streams = watching()
    newer = record(SUBJECT, FIRST + 1, **change)
    assert closes(merge(engine, 1.0, newer)) == [streams[SUBJECT.id]]
    assert engine.handle_stream_closed(1.0, streams[SUBJECT.id], None, "given up") == []
    assert {id: dial.address for id, dial in dials(advance(engine, 1.5)).items()} == {SUBJECT.id: newer.address}


@pytest.mark.parametrize("news", [record(SUBJECT, FIRST + 1, has_left=True), SECOND.revoke(SUBJECT.id)])
def test_successor_that_leaves_or_is_revoked_is_replaced(news):
    engine, streams = watching()
    incoming, _ = accept(engine, SUBJECT)
    assert sorted(closes(merge(engine, 1.0, news))) == [streams[SUBJECT.id], incoming]
    assert set(dials(advance(engine, 1.5))) == {THIRD.id}
    assert engine.watches.watchers == {}


def test_failed_successor_is_replaced():
    engine = exited()
    at = verdict_at(engine)
    assert set(dials(advance(engine, at + 0.5))) == {THIRD.id}


def test_dial_that_opens_after_it_was_abandoned_is_closed():
    engine = quiet()
    stream = dials(advance(engine, 0.5))[SUBJECT.id].stream
    merge(engine, 0.5, record(SUBJECT, FIRST + 1, has_left=True))
    assert closes(engine.handle_stream_opened(0.5, stream, SUBJECT.id)) == [stream]


# --- a closed connection ------------------------------------------------------------------------


def test_close_followed_by_an_ack_accuses_nobody():
    engine, ping, stream = closed(restart_grace_s=0)
    assert stream in closes(deliver_message(engine, 1.01, Ack(ping.number, 0), sender=SUBJECT))
    assert_nobody_accused(engine)


def test_close_followed_by_a_handshake_accuses_nobody():
    engine, _, stream = closed(restart_grace_s=0)
    assert set(closes(engine.handle_stream_opened(1.01, stream, SUBJECT.id))) == {stream}
    assert_nobody_accused(engine)


@pytest.mark.parametrize("is_relayed", [False, True])
def test_ack_outweighs_a_refused_connection(is_relayed):
    """This is what a firewall looks like that rejects TCP and lets UDP through."""
    engine, ping, stream = closed(restart_grace_s=0)
    (one, request), (other, _), *_ = requests(engine.handle_port_refused(1.0, stream, "refused")).items()
    deliver_message(engine, 1.005, Nack(request.number), sender=BY_ID[other])
    number, sender = (request.number, BY_ID[one]) if is_relayed else (ping.number, SUBJECT)
    deliver_message(engine, 1.01, Ack(number, 0), sender=sender)
    assert_nobody_accused(engine)


def test_close_followed_by_a_refusal_accuses_without_waiting_for_the_probe_timeout():
    engine = exited()
    advance(engine, CLOSED_AT + 0.05)
    assert (status(engine), engine.counters.watches_closed) == (Status.SUSPECT, 1)
    events = [entry.event for entry in engine.membership.get(SUBJECT.id).evidence]
    assert events.index("watch-closed") < events.index("probe-failed")


@pytest.mark.parametrize("others", [(SUBJECT,), (SUBJECT, *CROWD)], ids=["two members", "ten members"])
@pytest.mark.parametrize(("grace_s", "expected_s"), [(0, 0.04), (None, 3.32), (30, 30.52)])
def test_exited_process_fails_after_the_grace_period(others, grace_s, expected_s):
    engine = exited(others=others, restart_grace_s=grace_s)
    assert verdict_at(engine) - CLOSED_AT == pytest.approx(expected_s)
    advance(engine, 40.0)
    assert len(engine.corroborator) == 0


def test_restart_within_the_grace_period_is_not_a_failure():
    engine = exited()
    advance(engine, CLOSED_AT + 2.0)
    merge(engine, CLOSED_AT + 2.0, record(SUBJECT, FIRST + 1, start=2))
    assert set(dials(advance(engine, 40.0))) == {SUBJECT.id}
    assert (status(engine), engine.counters.failures) == (Status.ALIVE, 0)


def test_close_followed_by_silence_gets_the_normal_timeout():
    engine, _, _ = closed(restart_grace_s=0)
    advance(engine, CLOSED_AT + 0.99)
    assert status(engine) is Status.ALIVE
    assert verdict_at(engine) == pytest.approx(CLOSED_AT + 1.0 + 24.0)


def test_dial_that_is_reset_is_retried_a_few_times():
    engine, _, stream = closed()
    count = 1
    while retry := dials(engine.handle_stream_closed(1.0, stream, None, "reset"), Purpose.PING):
        count, stream = count + 1, retry[SUBJECT.id].stream
    assert count == DIALS_MAX


def test_refusal_of_a_retried_dial_is_evidence():
    engine, _, stream = closed(others=(SUBJECT,))
    retry = dials(engine.handle_stream_closed(1.0, stream, None, "reset"), Purpose.PING)[SUBJECT.id]
    engine.handle_port_refused(1.0, retry.stream, "refused")
    assert verdict_at(engine) == pytest.approx(4.32)


@pytest.mark.parametrize("news", [{"start": 2}, {"has_left": True}])
def test_newer_record_ends_the_check(news):
    engine = exited(restart_grace_s=0)
    merge(engine, 1.01, record(SUBJECT, FIRST + 1, **news))
    advance(engine, 40.0)
    assert (engine.counters.suspicions, len(engine.corroborator)) == (0, 0)


def test_stall_during_the_check_leaves_time_to_read_the_ack():
    engine, ping, stream = closed(restart_grace_s=0)
    engine.handle_port_refused(1.0, stream, "refused")
    engine.handle_timer(4.0)
    engine.prober.stop()
    deliver_message(engine, 4.0, Ack(ping.number, 0), sender=SUBJECT)
    assert_nobody_accused(engine)


# --- backoff ------------------------------------------------------------------------------------


def redial(engine, now, stream):
    """Close a watch connection to a member that still answers pings. Return when it is dialed again, and the stream."""
    advance(engine, now)
    for ping in pings(engine.handle_stream_closed(now, stream, None, "reset")):
        deliver_message(engine, now, Ack(ping.number, engine.membership.hash.hint), sender=SUBJECT)
    at = engine.context.timers.deadline(Timer.WATCH)
    return at, dials(advance(engine, at))[SUBJECT.id].stream


@pytest.mark.parametrize("opens", [False, True])
def test_backoff_doubles_up_to_a_limit_and_resets_after_a_lasting_connection(opens):
    engine, streams = watching()
    times, stream = [CLOSED_AT], streams[SUBJECT.id]
    for _ in range(9):
        now, stream = redial(engine, times[-1], stream)
        times.append(now)
        if opens:
            engine.handle_stream_opened(now, stream, SUBJECT.id)
    for attempt, (before, after) in enumerate(pairwise(times)):
        longest_s = min(2**attempt, BACKOFF_MAX_INTERVALS)
        assert longest_s / 2 <= after - before <= longest_s
    assert (engine.counters.watches_closed, engine.counters.suspicions) == (9 if opens else 1, 0)

    engine.handle_stream_opened(now, stream, SUBJECT.id)
    now += BACKOFF_MAX_INTERVALS + 1
    assert redial(engine, now, stream)[0] - now <= 1.0


# --- incoming connections -----------------------------------------------------------------------


def test_watcher_has_one_connection_and_its_close_starts_no_probe():
    engine, _ = watching()
    first, _ = accept(engine, THIRD)
    second, replaced = accept(engine, THIRD)
    engine.handle_stream_closed(1.0, first, None, "")
    assert (replaced, engine.watches.watchers, len(engine.streams)) == ([first], {THIRD.id: second}, 0)
    assert engine.handle_stream_closed(1.0, second, None, "") == []
    assert engine.watches.watchers == {}


@pytest.mark.parametrize("order", [1, -1])
def test_closest_predecessors_are_kept_at_the_limit(order):
    others = [author(number) for number in range(10, 14 + WATCHERS_MAX)]
    engine = quiet(author(100), others)
    results = {who.id: accept(engine, who, 0.0) for who in others[::order]}
    assert set(engine.watches.watchers) == {who.id for who in others[-WATCHERS_MAX:]}
    assert {stream for _, evicted in results.values() for stream in evicted} == {results[w.id][0] for w in others[:4]}


def test_revoked_peer_may_not_watch():
    engine, _ = watching()
    merge(engine, 1.0, SECOND.revoke(THIRD.id))
    stream, rejected = accept(engine, THIRD)
    assert (rejected, engine.watches.watchers) == ([stream], {})


# --- leaving, and the setting -------------------------------------------------------------------


def test_leave_is_sent_to_the_watchers_in_a_large_cluster():
    others = [author(number) for number in range(10, 10 + 2 * LEAVE_FANOUT)]
    engine = quiet(others=others)
    for who in others[-WATCHERS_MAX:]:
        accept(engine, who, 0.0)
    told = {send.to for send in only(Send, engine.leave(0.0))}
    assert {who.id for who in others[-WATCHERS_MAX:]} <= told
    assert len(told) < len(others)


def test_leave_closes_every_connection_and_a_rejoin_dials_again():
    engine, streams = watching()
    incoming, _ = accept(engine, THIRD)
    effects = engine.leave(1.0)
    assert engine.handle_stream_closed(1.0, streams[SUBJECT.id], None, "reset") == []
    effects += advance(engine, 10.0)
    assert (sorted(closes(effects)), dials(effects)) == ([streams[SECOND.id], incoming], {})
    stream, rejected = accept(engine, THIRD, 10.0)
    assert rejected == [stream]

    engine.rejoin(10.0)
    merge(engine, 10.0, record(SUBJECT))
    assert set(dials(advance(engine, 10.5))) == {SUBJECT.id}


@pytest.mark.parametrize("is_on", [False, True])
def test_setting_controls_dialing_accepting_and_the_capability(is_on):
    engine, streams = watching(watch_connections=is_on)
    _, rejected = accept(engine, THIRD)
    assert (bool(streams), not rejected, bool(engine.local.record.capabilities & CAN_WATCH)) == (is_on,) * 3
    assert engine.local.record.capabilities | CAN_WATCH == CAPABILITIES
