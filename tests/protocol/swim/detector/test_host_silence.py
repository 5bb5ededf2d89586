"""What does and does not count as first-hand evidence that a suspect's host is silent."""

import pytest

from shoal.protocol.swim.detector.corroboration import Reason
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.suspicion import Finding
from shoal.protocol.swim.effects import Dial, Send, StreamClose
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Nack
from tests.protocol.swim.bench import FIRST, ME, SUBJECT, advance, deliver_claim, deliver_message, only, started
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


def test_earlier_stalls_slow_probes_but_do_not_multiply_the_host_timeout():
    engine, _ = dialed()
    nack(engine)
    advance(engine, 1.4)
    engine.handle_timer(engine.context.timers.next_at() + 0.3)
    assert engine.context.awareness.score == 1
    assert verdict_at(engine) < HOST_S + 1.5


@pytest.mark.parametrize("has_nack", [True, False])
def test_observer_of_an_earlier_pause_waits_for_no_confirmations_once_it_finds_the_host_silent(has_nack):
    engine, stream = dialed()
    engine.handle_stream_connected(0.31, stream)
    advance(engine, 2.0)
    deliver_claim(engine, 2.0, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    report_silent(engine, 2.0, FIRST + 1)
    engine.prober.stop()
    relay, request = requests(advance(engine, 3.2)).popitem()
    if has_nack:
        deliver_message(engine, 3.2, Nack(request.number), sender=next(who for who in CROWD if who.id == relay))
    assert verdict_at(engine) == pytest.approx(2.0 + (HOST_S if has_nack else LONGEST_S))


def test_probe_cycle_does_not_displace_the_ring_check_of_a_suspect():
    """The accusation starts no corroboration, because the ring check is already doing that work."""
    engine = started(ME, Settings.lan(), *(who.record(FIRST) for who in (SUBJECT, *CROWD)))
    engine.prober.stop()
    engine.corroborator.check(0.0, SUBJECT.id, Reason.RING)
    report_silent(engine, 0.1, FIRST)
    engine.prober._begin(0.2, SUBJECT.id, engine.context.number())
    advance(engine, 0.6)
    assert SUBJECT.id in engine.corroborator


def test_corroboration_that_could_not_send_a_ping_is_repeated(monkeypatch):
    engine, _ = dialed()
    with monkeypatch.context() as patch:
        patch.setattr(Pinger, "is_busy", True)
        advance(engine, 1.0)
    assert only(Dial, advance(engine, 2.0))


def test_only_successful_probes_make_up_for_stalls():
    awareness = dialed()[0].context.awareness
    for _ in range(3):
        awareness.record_stall()
        awareness.set_floor(1)
        awareness.set_floor(0)
    assert (awareness.score, awareness.lifeguard_score) == (3, 0)
    awareness.apply_delta(-1)
    assert awareness.score == 2
