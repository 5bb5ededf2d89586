"""An outdated accusation of an alive member is deferred while the member is asked to refute it."""

from shoal.protocol.status import Status
from shoal.protocol.swim.detector.late_accusations import WAIT_INTERVALS_MAX
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.updates.claim_filter import ACCUSATIONS_BURST
from shoal.protocol.wire.message import Ack, Claim, Forgotten, Packet, Ping
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    kinds,
    messages_to,
    started,
    statements_to,
    status,
)

NOW = 5.0
OLD_S = 60
ACCUSATION = ACCUSER.accuse(SUBJECT.id, FIRST)


def observer() -> Engine:
    """Return an engine that has known its peers for a while, and does not probe them."""
    settings = Settings.lan(watch_connections=False)
    engine = started(ME, settings, *(who.record(FIRST) for who in (PEER, SUBJECT, ACCUSER)))
    engine.prober.stop()
    advance(engine, NOW)
    return engine


def test_refuted_accusation_raises_no_event() -> None:
    engine = observer()
    effects = deliver_claim(engine, NOW, ACCUSATION, age_s=OLD_S) + advance(engine, NOW)
    assert ACCUSATION in statements_to(effects, SUBJECT.id)
    effects += deliver_claim(engine, NOW, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    assert not kinds(effects + advance(engine, NOW + 2 * WAIT_INTERVALS_MAX))


def test_accusation_is_merged_if_the_subject_acks_but_never_refutes() -> None:
    engine = observer()
    (ping,) = messages_to(deliver_claim(engine, NOW, ACCUSATION, age_s=OLD_S) + advance(engine, NOW), SUBJECT.id)
    assert isinstance(ping, Ping)
    effects = deliver_message(engine, NOW, Ack(ping.number, None), sender=SUBJECT)
    assert messages_to(effects, SUBJECT.id) == [Forgotten(SUBJECT.id, FIRST)]
    advance(engine, NOW + WAIT_INTERVALS_MAX)
    assert status(engine) is Status.SUSPECT


def test_duplicates_neither_extend_the_wait_nor_use_up_the_rate_limit() -> None:
    engine = observer()
    deliver_claim(engine, NOW, ACCUSATION, age_s=OLD_S)
    advance(engine, NOW + 1)
    for _ in range(2 * ACCUSATIONS_BURST):
        assert not deliver_claim(engine, NOW + 1, ACCUSATION, age_s=OLD_S)
    assert (status(engine), engine.counters.accusations_over_budget) == (Status.ALIVE, 0)
    advance(engine, NOW + WAIT_INTERVALS_MAX)
    assert status(engine) is Status.SUSPECT


def test_fresh_copy_ends_the_wait() -> None:
    engine = observer()
    deliver_claim(engine, NOW, ACCUSATION, age_s=OLD_S)
    deliver_claim(engine, NOW, ACCUSATION)
    assert status(engine) is Status.SUSPECT


def test_accusation_by_a_failed_member_is_deferred() -> None:
    engine = observer()
    deliver_claim(engine, NOW, PEER.accuse(ACCUSER.id, FIRST))
    advance(engine, 60.0)
    deliver_claim(engine, 60.0, ACCUSATION)
    assert (status(engine, ACCUSER), status(engine)) == (Status.FAILED, Status.ALIVE)


def test_accusation_with_an_eviction_is_not_deferred() -> None:
    engine = observer()
    claims = (Claim(ACCUSATION, OLD_S), Claim(PEER.evict(SUBJECT.id, FIRST), OLD_S))
    engine.handle_packet(NOW, PEER.id, Packet((), claims))
    assert status(engine) is Status.SUSPECT
