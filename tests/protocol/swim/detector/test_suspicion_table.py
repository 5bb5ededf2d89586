"""Suspicions in the engine: from the first accusation until the member is declared failed."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Ack, Ping
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    kinds,
    messages_to,
    only,
    started,
    status,
)
from tests.protocol.wire.sample import author

CROWD = [author(index) for index in range(10, 18)]


def accused(at: float) -> Engine:
    """Return an engine among ten members, one of which was accused once; it probes nobody."""
    engine = started(ME, None, SUBJECT.record(FIRST), *(who.record(FIRST) for who in CROWD))
    engine.prober.stop()
    deliver_claim(engine, at, CROWD[0].accuse(SUBJECT.id, FIRST), sender=CROWD[0])
    return engine


def test_suspicion_is_shortened_by_confirmations() -> None:
    """With ten members a suspicion takes 24 s, 11.4 s with one confirmation and 4 s with two.

    Each time counts from the first accusation.
    """
    for confirmations, wait_s in ((0, 24.0), (1, 11.381404928570852), (2, 4.0), (5, 4.0)):
        engine = accused(0.0)
        for who in CROWD[1 : 1 + confirmations]:
            deliver_claim(engine, 0.0, who.accuse(SUBJECT.id, FIRST), sender=who)
        assert engine.context.timers.deadline(Timer.SUSPICION, SUBJECT.id) == pytest.approx(wait_s)


def test_suspicion_confirmed_late_ends_at_once_without_a_stall() -> None:
    """A suspicion whose confirmations arrive after the shorter timeout ends at once, and does not count as a stall."""
    engine = accused(0.0)
    advance(engine, 10.0)
    for who in CROWD[1:3]:
        deliver_claim(engine, 10.0, who.accuse(SUBJECT.id, FIRST), sender=who)
    assert engine.next_deadline() == 10.0
    assert kinds(engine.handle_timer(10.0)) == [ChangeKind.FAILED]
    assert engine.counters.stalls == 0
    assert engine.context.awareness.score == 0


def test_suspicion_ends_with_a_refutation() -> None:
    engine = accused(0.0)
    deliver_claim(engine, 3.0, SUBJECT.record(FIRST + 1))
    assert engine.context.timers.deadline(Timer.SUSPICION, SUBJECT.id) is None
    engine.prober.stop()
    advance(engine, 100.0)
    assert status(engine) is Status.ALIVE


def test_old_accusation_of_a_new_member_needs_no_confirmation() -> None:
    """An old accusation of a member that was just learned of needs no confirmation: it fails after the shortest time.

    So a newcomer that learns of a member that failed an hour ago pings it once, and does not wait for others.
    """
    engine = started(ME, None, *(who.record(FIRST) for who in CROWD))
    engine.prober.stop()
    deliver_claim(engine, 0.0, SUBJECT.record(FIRST))
    deliver_claim(engine, 0.0, CROWD[0].accuse(SUBJECT.id, FIRST), age_s=3_600)
    assert [message for message in messages_to(advance(engine, 0.0), SUBJECT.id) if isinstance(message, Ping)]
    assert status(engine) is Status.SUSPECT
    advance(engine, 1.1)
    assert status(engine) is Status.SUSPECT
    advance(engine, 3.9)
    assert status(engine) is Status.SUSPECT
    advance(engine, 4.1)
    assert status(engine) is Status.FAILED


def test_old_accusation_waits_for_a_ping(monkeypatch: pytest.MonkeyPatch) -> None:
    engine = started(ME, None, *(who.record(FIRST) for who in CROWD))
    engine.prober.stop()
    monkeypatch.setattr("shoal.protocol.swim.detector.ping.PINGS_MAX", 0)
    deliver_claim(engine, 0.0, SUBJECT.record(FIRST))
    deliver_claim(engine, 0.0, CROWD[0].accuse(SUBJECT.id, FIRST), age_s=3_600)
    advance(engine, 5.0)
    assert status(engine) is Status.SUSPECT
    monkeypatch.undo()
    assert [message for message in messages_to(advance(engine, 5.3), SUBJECT.id) if isinstance(message, Ping)]


def test_old_accusation_of_a_known_member_shortens_nothing() -> None:
    """An old accusation of a member that was known before shortens nothing: its age is the sender's claim."""
    engine = started(ME, None, SUBJECT.record(FIRST), *(who.record(FIRST) for who in CROWD))
    engine.prober.stop()
    advance(engine, 60.0)
    deliver_claim(engine, 60.0, CROWD[0].accuse(SUBJECT.id, FIRST), age_s=3_600)
    advance(engine, 80.0)
    assert status(engine) is Status.SUSPECT


def final_probe() -> Engine:
    """Return an engine with the final probe alone; SUBJECT, one of ten members, is suspect for 4 s more."""
    people = (SUBJECT.record(FIRST), *(who.record(FIRST) for who in CROWD))
    engine = started(ME, Settings.lan(corroborate=False), *people)
    engine.prober.stop()
    for who in CROWD[:3]:
        deliver_claim(engine, 0.0, who.accuse(SUBJECT.id, FIRST), sender=who)
    return engine


def test_final_probe_delays_no_failure() -> None:
    """The final probe pings the suspect one timeout before its time is up, with the accusations, and delays nothing."""
    engine = final_probe()
    effects = advance(engine, 3.6)
    asked = [send for send in only(Send, effects) if any(isinstance(m, Ping) for m in send.packet.messages)]
    assert [send.to for send in asked] == [SUBJECT.id]
    assert asked[0].packet.claims
    assert status(engine) is Status.SUSPECT
    advance(engine, 4.1)
    assert status(engine) is Status.FAILED


def pings_to_subject(engine: Engine, to: float) -> list[Ping]:
    """Return the pings sent to the suspect up to a given time."""
    sent = (send for send in only(Send, advance(engine, to)) if send.to == SUBJECT.id)
    return [message for send in sent for message in send.packet.messages if isinstance(message, Ping)]


def test_final_probe_outlives_two_lost_pings() -> None:
    """The final probe pings three times within its wait, and an answer to any of them, as late as it may be, counts."""
    engine = final_probe()
    first, second, third = (pings_to_subject(engine, at) for at in (3.6, 3.7, 3.95))
    assert [len(pings) for pings in (first, second, third)] == [1, 1, 1]
    assert first == second == third
    deliver_message(engine, 3.95, Ack(first[0].number, 0), sender=SUBJECT)
    advance(engine, 4.1)
    assert status(engine) is Status.SUSPECT


def test_final_probe_of_an_unproven_address_is_brief_until_the_last_ping() -> None:
    """An address that never answered may be a third party's, or a member's that does not know this node yet."""
    engine = final_probe()
    advance(engine, 3.0)
    engine.gossip.proofs.credit = lambda _: 0
    sends = [send for send in only(Send, advance(engine, 3.95)) if send.to == SUBJECT.id]
    assert [(send.is_plain, bool(send.packet.claims)) for send in sends] == [
        (True, False),
        (True, False),
        (False, True),
    ]


def test_final_probe_spares_a_member_that_answers() -> None:
    """A suspect that answers the final probe is not declared failed, however many accuse it, and is probed again."""
    engine = final_probe()
    for second in range(1, 60):
        for send in only(Send, advance(engine, second * 0.5)):
            for message in send.packet.messages:
                if isinstance(message, Ping) and send.to == SUBJECT.id:
                    deliver_message(engine, second * 0.5, Ack(message.number, 0), sender=SUBJECT)
        assert status(engine) is Status.SUSPECT
    advance(engine, 40.0)
    assert status(engine) is Status.FAILED
