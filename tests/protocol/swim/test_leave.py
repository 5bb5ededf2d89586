"""A node that left: it lists itself alone, refuses joins, and can return."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import (
    Contact,
    Dial,
    Effect,
    JoinEnded,
    LeaveEnded,
    OthersDropped,
    PersistPresence,
    Send,
    StreamClose,
    StreamSend,
    StreamVerdict,
)
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.swim.sync.listing import END, START
from shoal.protocol.swim.timers import Timer
from shoal.protocol.wire.message import Ack, Ping, Summary, SyncClaims, SyncRoot, SyncSummaries, Topic
from shoal.protocol.wire.statement import Process
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    changes,
    deliver_claim,
    deliver_message,
    make_engine,
    messages_to,
    only,
    started,
    statements_to,
    status,
)
from tests.protocol.wire.sample import Author, author

NOW = 10.0
AWAY = Address("10.9.9.9", 1)
STRANGER = author(9)


def left_node() -> Engine:
    """Return an engine that knew members in every state, and has left."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), ACCUSER.record(FIRST))
    deliver_claim(engine, 0.0, ACCUSER.accuse(SUBJECT.id, FIRST))
    deliver_claim(engine, 0.0, author(8).record(FIRST, has_left=True))
    engine.leave(0.0)
    advance(engine, NOW)
    return engine


def candidate(who: Author, purpose: Purpose) -> Candidate:
    """Return the candidate of a handshake."""
    return Candidate(who.id, who.key, "new", "", AWAY, purpose, Process(FIRST, 1))


# --- the list -----------------------------------------------------------------------------------


def test_node_that_left_lists_itself_only() -> None:
    """When the leave ends the other members are dropped from the list without a change about any of them."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.leave(0.0)
    assert len(engine.membership) == 3  # the leave is still being sent to them
    effects = advance(engine, NOW)
    ended = [effect for effect in effects if isinstance(effect, OthersDropped | LeaveEnded)]
    assert ended == [OthersDropped(), LeaveEnded()]
    assert changes(effects) == []
    assert [(member.id, member.status) for member in engine.membership] == [(ME.id, Status.LEFT)]


def test_node_that_left_keeps_only_addresses_of_others() -> None:
    """A node that left keeps the addresses of others; its view hash has its own record alone, and no timer runs."""
    engine = left_node()
    alone = make_engine()
    alone.start(0.0)
    alone.leave(0.0)
    assert engine.membership.hash.digest == alone.membership.hash.digest
    assert engine.next_deadline() is None
    assert sorted(engine.context.book.ids()) == sorted((PEER.id, SUBJECT.id, ACCUSER.id))


def test_node_that_left_accepts_revocations_only() -> None:
    """A node that left ignores records and accusations, but stores revocations, which it needs when it returns."""
    engine = left_node()
    deliver_claim(engine, NOW, PEER.record(FIRST + 1))
    deliver_claim(engine, NOW, PEER.accuse(SUBJECT.id, FIRST))
    deliver_claim(engine, NOW, PEER.revoke(SUBJECT.id, 7))
    assert len(engine.membership) == 1
    assert engine.membership.revocations.is_revoked(SUBJECT.id)


def test_sync_with_a_node_that_left_brings_it_no_members() -> None:
    """In a sync a node that left sends its left record, and requests revocations alone."""
    engine = left_node()
    listing = tuple(
        Summary(topic, id, 9, bytes(16)) for topic in (Topic.REVOCATION, Topic.MEMBER) for id in (PEER.id, STRANGER.id)
    )
    engine.handle_stream_opened(NOW, 7, PEER.id, Purpose.SYNC)
    engine.handle_stream_message(NOW, 7, SyncRoot(bytes(16), engine.keys.digest))
    effects = engine.handle_stream_message(NOW, 7, SyncSummaries(bytes(range(256)), START, END, listing))
    answers = [effect.message for effect in only(StreamSend, effects) if isinstance(effect.message, SyncClaims)]
    assert {topic for answer in answers for topic, _ in answer.wanted} == {Topic.REVOCATION}
    assert [claim.statement for answer in answers for claim in answer.claims] == [engine.local.record]


# --- leaving before the first sync --------------------------------------------------------------


def restarted() -> Engine:
    """Start an engine that has greeted a former peer, but has not heard from it."""
    engine = make_engine()
    engine.start(0.0, [Contact.of(PEER.record(FIRST))])
    return engine


def test_leave_before_the_first_sync_reaches_former_peers() -> None:
    """The greeting made this node alive on their lists, so they would declare it failed."""
    engine = restarted()
    peer = started(PEER, None, engine.local.record)
    effects = engine.leave(0.0)
    assert only(LeaveEnded, effects) == []
    (notice,) = only(Send, effects)
    (ack,) = only(Send, peer.handle_packet(0.0, ME.id, notice.packet))
    assert status(peer, ME) is Status.LEFT
    assert LeaveEnded() in engine.handle_packet(0.0, PEER.id, ack.packet)


def test_restart_announced_before_the_first_sync_reaches_former_peers():
    engine = restarted()
    peer = started(PEER, None, engine.local.record)
    (notice,) = only(Send, engine.announce_restart(0.0, 10))
    assert notice.introduce
    peer.handle_introduced(0.0, ME.id, notice.packet, engine.local.record, b"")
    assert peer.restarts.deadline(ME.id) is not None


def test_leave_gives_up_on_silent_former_peers_after_one_retry() -> None:
    engine = restarted()
    effects = engine.leave(0.0) + advance(engine, 2 * engine.context.settings.probe_timeout_s)
    assert statements_to(effects, PEER.id) == [engine.local.record] * 2
    assert LeaveEnded() in effects


def test_second_leave_after_a_restart_contacts_nobody() -> None:
    effects = started_again().leave(0.0)
    assert only(Send, effects) == []
    assert LeaveEnded() in effects


# --- answers ------------------------------------------------------------------------------------


def test_node_that_left_answers_a_ping_with_its_left_record() -> None:
    """A ping of a node that left is answered with an ack and its left record: the sender has not heard of the leave."""
    engine = left_node()
    effects = deliver_message(engine, NOW, Ping(5))
    assert messages_to(effects, PEER.id) == [Ack(5, engine.membership.hash.hint)]
    assert statements_to(effects, PEER.id) == [engine.local.record]


def test_node_that_left_answers_an_introduction_with_its_left_record() -> None:
    """A newcomer that introduces itself to a node that left gets its left record, although it is not listed."""
    engine = left_node()
    effects = deliver_claim(engine, NOW, STRANGER.record(FIRST), sender=STRANGER)
    assert statements_to(effects, STRANGER.id) == [engine.local.record]
    assert engine.public_key(STRANGER.id) == STRANGER.key


@pytest.mark.parametrize(
    ("purpose", "refusal"),
    [(Purpose.JOIN, Refusal.LEFT), (Purpose.INVITE, None), (Purpose.SYNC, None), (Purpose.PING, None)],
)
def test_nobody_joins_through_a_node_that_left(purpose: Purpose, refusal: Refusal | None) -> None:
    """A node that left refuses joins; it accepts invitations, which bring it back, and syncs and pings."""
    effects = left_node().handle_stream_proposed(NOW, 7, candidate(STRANGER, purpose), dialled=False)
    assert only(StreamVerdict, effects) == [StreamVerdict(7, refusal)]


def test_nobody_joins_through_a_node_that_is_leaving() -> None:
    engine = started(ME, None, PEER.record(FIRST))
    engine.leave(0.0)
    effects = engine.handle_stream_proposed(0.0, 7, candidate(STRANGER, Purpose.JOIN), dialled=False)
    assert only(StreamVerdict, effects) == [StreamVerdict(7, Refusal.LEFT)]


# --- returning ----------------------------------------------------------------------------------


def join_until_handshake(engine: Engine) -> list[Effect]:
    stream, effects = engine.join(NOW, AWAY)
    return effects + engine.handle_stream_opened(NOW, stream, STRANGER.id)


def test_join_that_reaches_nobody_does_not_end_a_leave() -> None:
    for engine in (left_node(), started_again(), started_again(stays_out=True)):
        stream, effects = engine.join(NOW, AWAY)
        effects += engine.handle_stream_closed(NOW, stream)
        effects += advance(engine, NOW + 60.0)
        assert (only(PersistPresence, effects), only(Send, effects)) == ([], [])


def test_node_that_returns_contacts_its_former_members() -> None:
    """A node that joins after a leave also contacts its former members: the one that it joins through may fail."""
    engine = left_node()
    effects = join_until_handshake(engine)
    assert engine.own_member.status is Status.ALIVE
    tried = only(Send, effects + advance(engine, NOW + 5.0))
    assert {send.to for send in tried} == {PEER.id, SUBJECT.id, ACCUSER.id}


def test_leave_cancels_a_join() -> None:
    """A leave cancels a join that is in progress, because the join would bring the node back."""
    engine = started()
    stream, _ = engine.join(0.0, AWAY)
    effects = engine.leave(1.0)
    assert only(JoinEnded, effects) == [JoinEnded(stream, None, reason="this node is leaving")]
    assert StreamClose(stream) in effects
    engine.handle_stream_opened(2.0, stream, PEER.id)
    assert engine.standing.has_left


# --- starting again -----------------------------------------------------------------------------


def started_again(*, stays_out: bool = False) -> Engine:
    """Start an engine that had left, with a contact on its disk."""
    engine = make_engine()
    engine.start(0.0, [Contact.of(PEER.record(FIRST))], left=True, stays_out=stays_out)
    return engine


def test_start_after_a_leave_contacts_nobody() -> None:
    """A node that restarts after a leave is alive and accepts joins, but does not contact its former members."""
    engine = started_again()
    assert engine.own_member.status is Status.ALIVE
    assert engine.standing.is_waiting
    assert only(Send, advance(engine, 600.0)) == []
    effects = engine.handle_stream_proposed(NOW, 7, candidate(STRANGER, Purpose.JOIN), dialled=False)
    assert only(StreamVerdict, effects) == [StreamVerdict(7, None)]


def test_join_after_leave_and_restart_contacts_former_members() -> None:
    """A join after such a start stores that the node is back, and contacts its former members."""
    engine = started_again()
    effects = join_until_handshake(engine)
    assert only(PersistPresence, effects) == [PersistPresence(left=False)]
    assert only(Dial, effects)[0].address == AWAY
    assert {send.to for send in only(Send, advance(engine, NOW + 5.0))} == {PEER.id}


def test_newcomer_after_leave_and_restart_resumes_reconnects() -> None:
    """A newcomer that joins through such a node ends the wait: it stores that it is back, and reconnects."""
    engine = started_again()
    effects = deliver_claim(engine, NOW, STRANGER.record(FIRST), sender=STRANGER)
    assert only(PersistPresence, effects) == [PersistPresence(left=False)]
    assert PEER.id in {send.to for send in only(Send, effects + advance(engine, NOW + 5.0))}


def test_start_that_stays_out_is_left_until_it_joins() -> None:
    engine = started_again(stays_out=True)
    assert (engine.own_member.status, engine.next_deadline()) == (Status.LEFT, None)
    join_until_handshake(engine)
    assert not engine.own_member.record.has_left
    assert engine.context.timers.deadline(Timer.RETRY) is not None


# --- leaving together ---------------------------------------------------------------------------


def test_node_that_left_does_not_reply_to_a_leave() -> None:
    effects = deliver_claim(left_node(), NOW, PEER.record(FIRST + 1, has_left=True), sender=PEER)
    assert only(Send, effects) == []


@pytest.mark.parametrize("sender", [PEER, STRANGER])
def test_leave_stops_waiting_for_a_member_that_has_left_too_but_keeps_its_address(sender: Author) -> None:
    """The address lets a cluster form again after all of its members have left."""
    engine = started(ME, None, PEER.record(FIRST))
    engine.leave(0.0)
    deliver_claim(engine, 0.1, PEER.record(FIRST + 1, has_left=True), sender=sender)
    assert only(LeaveEnded, advance(engine, 0.1))
    assert list(engine.context.book.ids()) == [PEER.id]


def test_leave_still_waits_for_a_member_that_has_rejoined_since_its_own() -> None:
    engine = started(ME, None, PEER.record(FIRST + 2))
    engine.leave(0.0)
    deliver_claim(engine, 0.1, PEER.record(FIRST + 1, has_left=True), sender=PEER)
    assert not only(LeaveEnded, advance(engine, 1.0))
