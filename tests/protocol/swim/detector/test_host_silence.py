"""What does and does not count as first-hand evidence that a suspect's host is silent."""

import pytest

from shoal.protocol.swim.detector.suspicion import Finding
from shoal.protocol.swim.effects import Dial, Send, StreamClose
from tests.protocol.swim.bench import FIRST, SUBJECT, advance, deliver_claim, only
from tests.protocol.swim.detector.effects import CROWD, requests, verdict_at
from tests.protocol.swim.detector.silent_host import HOST_S, LONGEST_S, dialed, nack, report_silent


def test_reported_silence_alone_shortens_nothing():
    engine, _ = dialed()
    assert verdict_at(engine) == pytest.approx(LONGEST_S)


def test_unreachable_host_is_silent():
    engine, stream = dialed()
    engine.handle_host_unreachable(0.31, stream, "no route to host")
    nack(engine)
    assert verdict_at(engine) == pytest.approx(HOST_S)


def test_dial_that_never_left_is_no_evidence():
    engine, stream = dialed()
    engine.handle_stream_closed(0.31, stream, None, "too many streams")
    nack(engine)
    assert only(Dial, advance(engine, 3.0))
    assert verdict_at(engine) == pytest.approx(LONGEST_S)


def test_instant_nack_is_no_evidence():
    engine, _ = dialed()
    nack(engine, 0.81)
    assert verdict_at(engine) == pytest.approx(LONGEST_S)


@pytest.mark.parametrize(("behind_at", "expected"), [(1.2, LONGEST_S), (3.9, HOST_S + 0.5)])
def test_probe_during_a_backlog_is_no_evidence(behind_at, expected):
    engine, _ = dialed()
    nack(engine)
    advance(engine, behind_at)
    engine.handle_backlog(behind_at)
    assert verdict_at(engine) == pytest.approx(expected)


def test_unhealthy_observer_waits_longer():
    engine, _ = dialed()
    nack(engine)
    engine.context.awareness.apply_delta(2)
    assert verdict_at(engine) == pytest.approx(3 * HOST_S)


def test_load_does_not_multiply_the_host_timeout():
    engine, _ = dialed()
    nack(engine)
    advance(engine, 3.49)
    engine.context.awareness.set_floor(2)
    engine.suspicions.handle_timer(3.49, SUBJECT.id)
    assert engine.suspicions.suspicion(SUBJECT.id).timeout_s == HOST_S


def test_accuser_that_reached_the_host_overrules_silence_even_during_the_final_probe():
    engine, _ = dialed()
    nack(engine)
    advance(engine, 3.9)
    deliver_claim(engine, 3.9, CROWD[1].accuse(SUBJECT.id, FIRST), sender=CROWD[1])
    assert verdict_at(engine) > 2 * HOST_S


def test_accepted_connection_ends_the_probe_and_outlasts_the_suspicion():
    engine, stream = dialed()
    assert only(StreamClose, engine.handle_stream_connected(0.31, stream))
    assert not requests(advance(engine, 2.0))
    deliver_claim(engine, 2.0, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    report_silent(engine, 2.0, FIRST + 1)
    assert engine.suspicions.suspicion(SUBJECT.id).finding is Finding.MAY_BE_UP


def test_only_the_last_ping_to_a_silent_host_is_an_introduction():
    engine, _ = dialed()
    nack(engine)
    *plain, last = (one for one in only(Send, advance(engine, 3.99)) if one.to == SUBJECT.id and one.packet.messages)
    assert all(one.is_plain for one in plain)
    assert last.introduce
