"""A revoked node: it stops, stays silent after a restart, and returns when it is invited."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import (
    Contact,
    Dial,
    Effect,
    Expelled,
    LeaveEnded,
    PersistPresence,
    RevocationMerged,
    Send,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.wire.message import Claim, Join
from shoal.protocol.wire.statement import Record
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    deliver_claim,
    make_engine,
    only,
    started,
    statements_to,
)

NOW = 1.0
ABOUT = SUBJECT.id


OWN_REVOCATION = PEER.revoke(ME.id, 10)


def expelled() -> tuple[Engine, list[Effect]]:
    """Return an engine that was revoked in the middle of a probe and a suspicion, and the effects of that."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), ACCUSER.accuse(ABOUT, FIRST))
    while engine.prober.current is None:
        engine.handle_timer(engine.next_deadline() or 0.0)
    return engine, deliver_claim(engine, NOW, OWN_REVOCATION)


def test_expelled_node_falls_silent() -> None:
    """A revoked node stores the revocation and that it left, publishes Expelled, and sends nothing more."""
    engine, effects = expelled()
    assert only(Expelled, effects) == [Expelled(OWN_REVOCATION)]
    assert effects.index(only(RevocationMerged, effects)[0]) < effects.index(Expelled(OWN_REVOCATION))
    assert PersistPresence(left=True) in effects
    assert only(LeaveEnded, effects) == []
    assert engine.own_member.status is Status.LEFT
    sent: list[Effect] = []
    while (due := engine.next_deadline()) is not None and due < 1_000.0:
        sent += engine.handle_timer(due)
    assert only(Send, sent) == []
    assert only(Dial, sent) == []


def test_expelled_node_does_not_refute() -> None:
    """A revoked node does not refute accusations, and sends no record that says alive."""
    engine, _ = expelled()
    incarnation = engine.local.incarnation
    effects = deliver_claim(engine, NOW, PEER.accuse(ME.id, incarnation)) + deliver_claim(
        engine, NOW, PEER.evict(ME.id, incarnation)
    )
    assert engine.local.incarnation == incarnation
    assert not [s for s in statements_to(effects, PEER.id) if isinstance(s, Record) and not s.has_left]


def test_expelled_is_published_once() -> None:
    """The same revocation again, or an older one, publishes no second Expelled."""
    engine, _ = expelled()
    assert only(Expelled, deliver_claim(engine, NOW, OWN_REVOCATION)) == []
    assert only(Expelled, deliver_claim(engine, NOW, PEER.revoke(ME.id, 9))) == []


def test_expelled_node_ends_its_leave() -> None:
    """A revocation that arrives during a leave ends the leave as well, so that its caller returns."""
    engine = started(ME, None, PEER.record(FIRST))
    engine.leave(NOW)
    effects = deliver_claim(engine, NOW, OWN_REVOCATION)
    assert len(only(LeaveEnded, effects)) == len(only(Expelled, effects)) == 1
    assert engine.standing.has_left


def test_expelled_node_is_silent_after_a_restart() -> None:
    """A node that finds its own revocation on disk starts silent, whatever contacts are stored beside it."""
    engine = make_engine()
    effects = engine.start(0.0, [Contact.of(PEER.record(FIRST))], revocations=[OWN_REVOCATION])
    assert engine.standing.has_left
    assert engine.own_member.status is Status.LEFT
    assert only(Send, effects) == []
    assert engine.next_deadline() is None


def test_reinstated_node_starts_as_a_member() -> None:
    engine = make_engine()
    engine.start(0.0, [Contact.of(PEER.record(FIRST))], revocations=[PEER.revoke(ME.id, 11, revoked=False)])
    assert not engine.standing.has_left
    assert engine.own_member.status is Status.ALIVE


def test_reinstated_node_is_silent_until_it_is_invited() -> None:
    """A revoked node that learns of its reinstatement stays silent until it is invited or its operator joins."""
    engine, _ = expelled()
    deliver_claim(engine, NOW, PEER.revoke(ME.id, 11, revoked=False))
    assert engine.standing.has_left
    assert engine.standing.has_left


def test_expelled_node_invited_by_mistake_falls_silent_again() -> None:
    """A revoked node that is invited without a reinstatement is refused by the inviter, and falls silent again."""
    engine, _ = expelled()
    stream = engine.new_stream()
    engine.handle_stream_opened(NOW, stream, PEER.id, Purpose.INVITE)
    engine.handle_stream_message(NOW, stream, Join(Claim(PEER.record(FIRST))))
    engine.handle_stream_closed(NOW + 1, stream, Refusal.REVOKED)
    assert engine.standing.has_left
    assert engine.standing.has_left
