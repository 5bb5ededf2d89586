"""The check that follows a probe answered only through a relay, and the handling of record requests."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.ping import RELAYS_BURST
from shoal.protocol.swim.detector.relayed_ack import ROUNDS, TRUSTED_INTERVALS
from shoal.protocol.swim.effects import Changed, Dial, Effect, Refuted, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.own_record import PROOF_PAUSE
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Packet, Ping, PingReq, RecordReq
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    messages_to,
    only,
    started,
    statements_to,
    status,
)

STEP_S = 0.05
ASKED = RecordReq(SUBJECT.id, FIRST)


def vouch_until(engine: Engine, since: float, until: float) -> list[Effect]:
    """Run an engine whose pings PEER answers, for itself and for SUBJECT; stop early when a check begins."""
    effects: list[Effect] = []
    count = len(engine.relayed_acks)
    for step in range(round((until - since) / STEP_S)):
        now = since + (step + 1) * STEP_S
        news = advance(engine, now)
        for message in messages_to(news, PEER.id):
            if isinstance(message, Ping | PingReq):
                news += deliver_message(engine, now, Ack(message.number, engine.membership.hash.hint))
        effects += news
        if len(engine.relayed_acks) > count:
            break
    return effects


def checking(settings: Settings | None = None) -> tuple[Engine, float, list[Effect]]:
    """Return an engine that has just begun to check PEER's relayed acks for SUBJECT, with the time and effects."""
    engine = started(ME, settings or Settings.lan(), PEER.record(FIRST), SUBJECT.record(FIRST))
    effects = vouch_until(engine, 0.0, 2 * TRUSTED_INTERVALS)
    return engine, engine.context.answered_at, effects


def test_member_that_only_a_relay_vouches_for_is_accused() -> None:
    """The relay is believed while the record is recent; then a new one is asked for, and an accusation follows."""
    engine, now, effects = checking()
    assert TRUSTED_INTERVALS < now < TRUSTED_INTERVALS + 4
    assert ASKED not in messages_to(effects, PEER.id)
    effects = vouch_until(engine, now, now + ROUNDS - 0.1)
    assert messages_to(effects, PEER.id).count(ASKED) == ROUNDS - 1
    assert status(engine) is Status.ALIVE
    advance(engine, now + ROUNDS + 0.1)
    assert status(engine) is Status.SUSPECT


@pytest.mark.parametrize("proof", ["ack", "stream", "record"])
def test_check_ends_on_direct_proof_from_the_member(proof: str) -> None:
    """Its ack, its handshake on the probe's stream, or its newer record: no accusation follows."""
    engine, now, effects = checking()
    if proof == "ack":
        ping = messages_to(effects, SUBJECT.id)[-1]
        assert isinstance(ping, Ping)
        deliver_message(engine, now, Ack(ping.number, None), sender=SUBJECT)
    elif proof == "stream":
        engine.handle_stream_opened(
            now, [dial for dial in only(Dial, effects) if dial.to == SUBJECT.id][-1].stream, SUBJECT.id
        )
    else:
        deliver_claim(engine, now, SUBJECT.record(FIRST + 1))
    effects = vouch_until(engine, now, now + ROUNDS + 0.1)
    assert len(engine.relayed_acks) == (proof != "record")  # the next probe is answered by the relay alone again
    assert ASKED not in messages_to(effects, PEER.id)
    assert status(engine) is Status.ALIVE


def test_relays_are_trusted_when_corroboration_is_off() -> None:
    """The configurations of the papers have no such check."""
    engine, _, _ = checking(Settings.lan(corroborate=False))
    assert not len(engine.relayed_acks)


def test_relay_forwards_a_request_without_amplification() -> None:
    """The target gets the request alone, without an introduction, as often as one asker may ask."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    sends = [send for _ in range(2 * RELAYS_BURST) for send in only(Send, deliver_message(engine, 0.0, ASKED))]
    assert sends == [Send(SUBJECT.id, SUBJECT.record(FIRST).address, Packet((ASKED,)), is_plain=True)] * RELAYS_BURST


def test_relay_answers_a_request_with_a_newer_record() -> None:
    """An asker that missed the last record gets it, and the target is not asked."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST + 1))
    effects = deliver_message(engine, 0.0, ASKED)
    assert statements_to(effects, PEER.id) == [SUBJECT.record(FIRST + 1)]
    assert not messages_to(effects, SUBJECT.id)


def test_liveness_records_are_rate_limited() -> None:
    """The member raises its incarnation at most once in ten intervals, without a refutation or a change event."""
    engine = started(SUBJECT, None)
    effects = deliver_message(engine, 0.0, RecordReq(SUBJECT.id, FIRST - 1))
    assert engine.local.incarnation == FIRST
    effects += deliver_message(engine, 0.0, ASKED) + deliver_message(engine, 0.0, RecordReq(SUBJECT.id, FIRST + 1))
    assert engine.local.incarnation == FIRST + 1
    advance(engine, PROOF_PAUSE)
    effects += deliver_message(engine, PROOF_PAUSE, RecordReq(SUBJECT.id, FIRST + 1))
    assert engine.local.incarnation == FIRST + 2
    assert not only(Refuted, effects) + only(Changed, effects)
