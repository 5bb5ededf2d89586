"""Heartbeats: who gets them and how often, and what follows when they stop."""

from itertools import pairwise

import pytest

from shoal.protocol.purpose import Purpose
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Ack, Heartbeat, Ping
from shoal.protocol.wire.statement import CAPABILITIES, READS_HEARTBEATS
from tests.protocol.swim.bench import FIRST, SUBJECT, advance, deliver_message, only, status
from tests.protocol.swim.detector.effects import CROWD, pings
from tests.protocol.swim.detector.watch_bench import SECOND, THIRD, dials, merge, quiet, record, watching

CLOSEST, NEXT_CLOSEST = CROWD[-1], CROWD[-2]
"""The predecessors of this node."""


def watched():
    """Return an engine at 1 s that watches SUBJECT and SECOND, and is watched by its two predecessors.

    It expects no heartbeat until the test has sent one.
    """
    engine, _ = watching(capabilities=CAPABILITIES)
    engine.context.timers.disarm(Timer.HEARTBEAT_OVERDUE, SUBJECT.id)
    for who in (CLOSEST, NEXT_CLOSEST):
        engine.handle_stream_opened(1.0, engine.new_stream(), who.id, Purpose.WATCH)
    advance(engine, 1.0)
    return engine


def beat(engine, now, sender=SUBJECT):
    return advance(engine, now) + deliver_message(engine, now, Heartbeat(), sender=sender)


def recipients(effects):
    return [send.to for send in only(Send, effects) if Heartbeat() in send.packet.messages]


def test_heartbeat_is_followed_by_one_to_the_closest_watcher():
    assert recipients(beat(watched(), 1.6)) == [CLOSEST.id]


def test_watcher_that_does_not_read_heartbeats_gets_none():
    engine = watched()
    merge(engine, 1.0, CLOSEST.record(FIRST + 1, capabilities=CAPABILITIES & ~READS_HEARTBEATS))
    assert recipients(beat(engine, 1.6)) == [NEXT_CLOSEST.id]


def test_suspected_watcher_is_passed_over():
    engine = watched()
    merge(engine, 1.0, THIRD.accuse(CLOSEST.id, FIRST))
    assert recipients(beat(engine, 1.6)) == [NEXT_CLOSEST.id]


def test_heartbeats_begin_when_a_watcher_gains_the_capability():
    engine, _ = watching()
    merge(engine, 1.0, CLOSEST.record(FIRST + 1, capabilities=CAPABILITIES & ~READS_HEARTBEATS))
    engine.handle_stream_opened(1.0, engine.new_stream(), CLOSEST.id, Purpose.WATCH)
    assert not recipients(advance(engine, 5.0))
    merge(engine, 5.0, CLOSEST.record(FIRST + 2, capabilities=CAPABILITIES))
    engine.context.answered_at = 5.0
    assert recipients(advance(engine, 6.1)) == [CLOSEST.id]


def test_flood_of_heartbeats_is_not_passed_on():
    engine = watched()
    sent = [id for step in range(1, 1001) for id in recipients(beat(engine, 1 + step / 100))]
    assert 10 <= len(sent) <= 20


def test_node_that_hears_nobody_stops_sending():
    engine = watched()
    beat(engine, 1.6)
    assert recipients(advance(engine, 3.0))
    assert not recipients(advance(engine, 10.0))


def test_heartbeat_of_a_member_that_is_not_watched_is_ignored():
    engine = watched()
    assert not recipients(beat(engine, 1.6, THIRD))
    assert not pings(advance(engine, 10.0), THIRD)


@pytest.mark.parametrize("sends_heartbeats", [False, True])
def test_first_heartbeat_of_a_new_successor_is_expected_if_it_has_the_capability(sends_heartbeats):
    engine, _ = watching(capabilities=CAPABILITIES) if sends_heartbeats else watching()
    assert not pings(advance(engine, 1.59))
    assert bool(pings(advance(engine, 1.61))) == sends_heartbeats


def test_new_successor_is_pinged_sooner_if_the_connection_does_not_open():
    assert pings(advance(quiet(capabilities=CAPABILITIES), 0.91))


@pytest.mark.parametrize(("heartbeats_begin", "ping_count"), [(True, 1), (False, 4)])
def test_taking_over_a_running_member_costs_few_pings(heartbeats_begin, ping_count):
    engine = watched()
    effects = merge(engine, 1.0, record(SUBJECT, FIRST + 1, has_left=True))
    count = 0
    for step in range(20, 400):
        now = step / 20
        is_due = heartbeats_begin and step % 20 == 10
        effects += beat(engine, now, SECOND) if is_due else advance(engine, now)
        for ping in pings(effects, SECOND):
            count += 1
            deliver_message(engine, now, Ack(ping.number, None), sender=SECOND)
        effects = []
    assert (count, engine.counters.suspicions) == (ping_count, 0)


def test_missing_heartbeat_costs_one_ping_if_the_member_responds():
    engine = watched()
    beat(engine, 2.0)
    assert not pings(advance(engine, 3.09))
    (ping,) = pings(advance(engine, 3.11))
    deliver_message(engine, 3.11, Ack(ping.number, None), sender=SUBJECT)
    effects = beat(engine, 4.0)
    assert not pings(effects)
    assert not dials(effects, Purpose.PING)


def test_node_that_is_behind_with_its_input_waits_for_the_next_heartbeat():
    engine = watched()
    beat(engine, 2.0)
    advance(engine, 3.09)
    engine.handle_backlog(3.09)
    assert not pings(advance(engine, 4.19))
    assert pings(advance(engine, 4.21))


def test_late_heartbeat_stands_for_the_ack():
    engine = watched()
    beat(engine, 2.0)
    beat(engine, 3.15)
    assert not dials(advance(engine, 4.0), Purpose.PING)


def test_member_is_accused_only_after_a_full_probe():
    engine = watched()
    beat(engine, 2.0)
    effects = advance(engine, 4.19)
    assert SUBJECT.id in dials(effects, Purpose.PING)
    assert pings(effects, SECOND), "the ring is walked behind it"
    assert status(engine) is Status.ALIVE
    advance(engine, 6.0)
    assert status(engine) is Status.SUSPECT


def test_one_members_heartbeats_do_not_hide_the_silence_of_another():
    engine = watched()
    beat(engine, 2.0)
    beat(engine, 3.15, SECOND)
    assert SUBJECT.id in dials(advance(engine, 3.3), Purpose.PING)


def test_member_that_has_left_is_not_checked():
    engine = watched()
    beat(engine, 2.0)
    merge(engine, 2.5, SUBJECT.record(FIRST + 1, capabilities=CAPABILITIES, has_left=True))
    assert not pings(advance(engine, 10.0))


@pytest.mark.parametrize("has_heartbeats", [False, True])
def test_successor_gets_every_third_probe_unless_its_heartbeats_arrive(has_heartbeats):
    engine = watched()
    engine.prober.wake(1.0)
    everyone = {who.id: who for who in (SUBJECT, *CROWD)}
    probes = []
    for step in range(10, 310):
        now = step / 10
        effects = beat(engine, now) if has_heartbeats and step % 10 == 0 else advance(engine, now)
        for send in only(Send, effects):
            if isinstance(ping := next(iter(send.packet.messages), None), Ping):
                probes.append((now, send.to))
                deliver_message(engine, now, Ack(ping.number, None), sender=everyone[send.to])
    times = [at for at, id in probes if id == SUBJECT.id]
    if has_heartbeats:
        assert len(probes) == pytest.approx(20, abs=1)
        assert len(times) <= 3, "only the shuffled ring chooses it"
    else:
        assert len(probes) == pytest.approx(30, abs=1)
        assert max(later - earlier for earlier, later in pairwise(times)) <= 3.1
