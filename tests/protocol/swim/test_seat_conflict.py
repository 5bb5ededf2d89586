"""Newcomers that compete for the last seat, and a partition that heals: who leaves, and who is admitted."""

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Contact, Effect, LeaveEnded, PersistPresence, Send, SteppedDown
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.admission import RACE_EXCESS_MAX, Terms
from shoal.protocol.swim.members.membership import MergeOutcome
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Claim, JoinAnswer, NoSeat, Packet, Ping, SyncEnd
from shoal.protocol.wire.statement import Record
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    PEER,
    SUBJECT,
    deliver_claim,
    deliver_message,
    make_engine,
    messages_to,
    only,
    started,
    statements_to,
    status,
)
from tests.protocol.swim.licensed import HEAL_S, LATE, RACE_S, X, Y, Z, failed, licensed, refusal_of_join, suspected
from tests.protocol.wire.sample import Author, author

# --- the last seat ------------------------------------------------------------------------------


def full(*newcomers: Author) -> Engine:
    """Return an engine of three seats, the last of which a newcomer has just taken."""
    engine = licensed(3, PEER.record(FIRST))
    engine.membership.admission._recent.clear()
    for who in newcomers:
        deliver_claim(engine, LATE, who.record(FIRST), sender=who)
    engine.context.drain()
    return engine


def test_last_seat_goes_to_the_smaller_id() -> None:
    """Of two newcomers for the last seat the smaller id is admitted, and the larger gets NoSeat.

    The winner's record comes with it, so that the loser sees that the seats are exceeded.
    """
    engine = full(Y)
    effects = deliver_claim(engine, LATE + 1, X.record(FIRST), sender=PEER)
    assert status(engine, X) is Status.ALIVE
    assert NoSeat(X.id) in messages_to(effects, Y.id)
    assert X.record(FIRST) in statements_to(effects, Y.id)
    assert NoSeat not in map(type, messages_to(effects, X.id))


def test_seats_are_counted_after_a_whole_packet() -> None:
    """Seats are counted after a whole packet is merged: a leave in it makes room for a newcomer in it."""
    engine = full(Y)
    claims = (Claim(X.record(FIRST)), Claim(PEER.record(FIRST + 1, has_left=True)))
    effects = engine.handle_packet(LATE + 1, PEER.id, Packet((), claims))
    assert status(engine, X) is Status.ALIVE
    assert NoSeat not in map(type, messages_to(effects, Y.id))


def test_loser_gets_the_records_of_all_smaller_ids() -> None:
    """A newcomer that lost gets the records of all smaller ids that compete.

    It counts the seats itself, and may know some of them already: the smallest alone might not exceed the seats.
    """
    engine = full(Z, Y, X)
    for who in (X, Y, Z):
        engine.gossip.queue.drop(who.id)
    effects = deliver_message(engine, LATE + 1, Ping(3), sender=Z)
    assert {X.record(FIRST), Y.record(FIRST)} <= set(statements_to(effects, Z.id))


def test_loser_in_a_young_cluster_gets_the_record_of_the_last_rival() -> None:
    """If all members are new, their records exceed a datagram. The loser still gets the one that it lacks."""
    old = [author(number) for number in range(4, 20)]
    engine = licensed(2 + len(old), PEER.record(FIRST))
    for who in (*old[1:], Z):
        deliver_claim(engine, LATE, who.record(FIRST), sender=who)
    engine.context.drain()
    effects = deliver_claim(engine, LATE + 1, X.record(FIRST), sender=PEER)
    held = set(statements_to(effects, Z.id))
    assert X.record(FIRST) in held
    assert NoSeat(X.id) in messages_to(effects, Z.id)
    assert len(held) < len(old)


def test_last_seat_is_not_lost_to_a_larger_id() -> None:
    """A newcomer with a larger id than the one that has the last seat is not admitted, and nobody steps down."""
    engine = full(X)
    effects = deliver_claim(engine, LATE + 1, Y.record(FIRST), sender=PEER)
    assert status(engine, Y) is None
    assert not only(SteppedDown, effects)
    assert engine.membership.seats_taken == 3


def test_last_seat_is_safe_after_ten_intervals() -> None:
    """A newcomer that has had its seat for ten probe intervals keeps it against smaller ids."""
    engine = full(Y)
    deliver_claim(engine, LATE + RACE_S + 1, X.record(FIRST), sender=PEER)
    assert status(engine, X) is None


def test_every_ack_to_the_loser_repeats_no_seat() -> None:
    """Each ack to the loser repeats NoSeat, since the first may be lost; other members do not get it."""
    engine = full(Y, X)
    for who, expected in ((Y, True), (X, False), (PEER, False)):
        messages = messages_to(deliver_message(engine, LATE + 1, Ping(3), sender=who), who.id)
        assert [type(message) for message in messages] == [Ack, NoSeat] if expected else [Ack]
    assert NoSeat not in map(type, messages_to(deliver_message(engine, LATE + RACE_S + 1, Ping(3), sender=Y), Y.id))


def test_last_seat_of_three_newcomers_goes_to_the_smallest() -> None:
    """Of three newcomers the smallest id keeps the seat, in whatever order they are learned of."""
    for order in ((Z, Y, X), (Z, X, Y), (Y, X, Z), (X, Z, Y)):
        engine = full(order[0])
        for who in order[1:]:
            deliver_claim(engine, LATE + 1, who.record(FIRST), sender=PEER)
        inside = {who for who in (X, Y, Z) if status(engine, who) is Status.ALIVE}
        assert X in inside
        assert set(engine.membership.admission.losers(LATE + 1)) == {who.id for who in inside - {X}}


def test_last_seat_can_be_lost_to_a_still_smaller_id() -> None:
    """After one loser left, a still smaller id wins against the present holder, not against the loser again."""
    engine = full(Z)
    deliver_claim(engine, LATE + 1, Y.record(FIRST), sender=PEER)
    deliver_claim(engine, LATE + 2, Z.record(FIRST + 1, has_left=True), sender=Z)
    effects = deliver_claim(engine, LATE + 3, X.record(FIRST), sender=PEER)
    assert status(engine, X) is Status.ALIVE
    assert engine.membership.admission.losers(LATE + 3) == [Y.id]
    assert NoSeat(X.id) in messages_to(effects, Y.id)


def test_last_seat_is_not_lost_for_a_newcomer_that_left() -> None:
    """A newcomer that left, and whose seat was taken since, does not admit a smaller id."""
    engine = full(Z)
    deliver_claim(engine, LATE + 1, Z.record(FIRST + 1, has_left=True), sender=Z)
    deliver_claim(engine, LATE + 2, X.record(FIRST), sender=X)
    assert engine.membership.seats_taken == 3
    deliver_claim(engine, LATE + 3, Y.record(FIRST), sender=PEER)
    assert status(engine, Y) is None
    assert engine.membership.admission.excess == 0


def test_newcomers_exceed_the_seats_by_eight_at_most() -> None:
    """Ever smaller ids exceed the seats by eight members at most."""
    engine = full(author(99))
    for number in reversed(range(40, 80)):
        deliver_claim(engine, LATE + 1, author(number).record(FIRST), sender=PEER)
    assert engine.membership.admission.excess == RACE_EXCESS_MAX


def test_members_that_return_compete_for_the_last_seat() -> None:
    """Members that return after a leave compete for the last seat like newcomers."""
    engine = licensed(2, PEER.record(FIRST, has_left=True), SUBJECT.record(FIRST, has_left=True))
    assert engine.membership.seats_taken == 1
    deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    assert engine.membership.admission.rivals(LATE) == [SUBJECT.id]
    effects = deliver_claim(engine, LATE + 1, PEER.record(FIRST + 1), sender=PEER)
    assert status(engine, PEER) is Status.ALIVE
    assert NoSeat(PEER.id) in messages_to(effects, SUBJECT.id)


# --- stepping down ------------------------------------------------------------------------------


def joined(seats: int, who: Author = ME, *others: Record) -> Engine:
    """Return an engine that has just joined through PEER, and learned of others."""
    engine = make_engine(who, Settings.lan(seats=seats))
    engine.start(LATE)
    join(engine, LATE)
    for record in others:
        engine.handle_packet(LATE, PEER.id, Packet((), (Claim(record),)))
    engine.context.drain()
    return engine


def join(engine: Engine, now: float) -> None:
    """Have an engine join through PEER."""
    stream, _ = engine.join(now, PEER.record(FIRST).address)
    engine.handle_stream_opened(now, stream, PEER.id)
    engine.handle_stream_message(now, stream, JoinAnswer(Claim(PEER.record(FIRST)), True))
    engine.handle_stream_message(now, stream, SyncEnd())


def no_seat(engine: Engine, *winners: Author, now: float = LATE + 1) -> list[Effect]:
    """Deliver NoSeat with the records of the winners."""
    claims = tuple(Claim(who.record(FIRST)) for who in winners)
    winner = min((who.id for who in winners), default=PEER.id)
    return engine.handle_packet(now, PEER.id, Packet((NoSeat(winner),), claims))


def test_newcomer_that_lost_leaves() -> None:
    """A newcomer that gets NoSeat publishes SteppedDown, leaves, and stays out at its next start."""
    engine = joined(2, Z)
    effects = no_seat(engine, X)
    assert only(SteppedDown, effects) == [SteppedDown()]
    assert PersistPresence(left=True) in effects
    assert engine.standing.has_left
    assert engine.standing.has_left
    while (due := engine.next_deadline()) is not None and not only(LeaveEnded, effects):
        effects += engine.handle_timer(due)
    assert len(only(LeaveEnded, effects)) == 1


def test_leave_is_on_disk_before_a_datagram_that_was_due_before_it() -> None:
    """The leave is stored before any datagram that carries the left record.

    The packet with NoSeat also accuses a member, whose probe introduces this node and so is the first such datagram.
    """
    engine = joined(2, Z, Y.record(FIRST), X.record(FIRST))
    accused = Packet((NoSeat(X.id),), (Claim(PEER.accuse(Y.id, FIRST)),))
    effects = engine.handle_packet(LATE + 1, PEER.id, accused)
    asked = next(effect for effect in effects if isinstance(effect, Send) and effect.introduce)
    assert asked.to == Y.id
    assert effects.index(PersistPresence(left=True)) < effects.index(asked) < effects.index(SteppedDown())


@pytest.mark.parametrize(
    ("past", "obeyed"),
    [("member", ()), ("restarted", (PEER,)), *((past, (PEER, X)) for past in ("left", "left and restarted", "alone"))],
)
@pytest.mark.parametrize("sender", [PEER, X])
def test_member_that_joins_again_keeps_its_seat(past: str, obeyed: tuple[Author, ...], sender: Author) -> None:
    """An insider makes up a rival of one that joins a seed again; a member does not step down for it.

    One that has restarted may have been pruned meanwhile: it steps down on the word of its seed alone.
    """
    engine = make_engine(Z, Settings.lan(seats=2))
    contacts = [Contact.of(PEER.record(FIRST), 0.0)] if "restarted" in past else []
    engine.start(0.0, contacts, left="left " in past)
    if past in ("member", "left"):
        join(engine, 0.0)
    if past == "left":
        engine.leave(0.0)
    now = RACE_S + 1
    engine.context.timers.postpone(now, now, 0.0)
    join(engine, now)
    engine.membership.admission.record_heal(now)  # as any accusation does: the rival is listed beyond the seats
    effects = engine.handle_packet(now, sender.id, Packet((NoSeat(X.id),), (Claim(X.record(FIRST)),)))
    assert bool(only(SteppedDown, effects)) is (sender in obeyed)
    assert engine.membership.admission.excess == 1 or sender in obeyed


@pytest.mark.parametrize("restarted", [False, True])
@pytest.mark.parametrize(("delay_s", "steps_down"), [(1.0, True), (RACE_S + 1, False)])
def test_return_without_a_join_starts_a_probation(restarted: bool, delay_s: float, steps_down: bool) -> None:
    """A node that left can come back through its address book, long after its seed has rejected it or timed out."""
    engine = make_engine(Z, Settings.lan(seats=2))
    engine.start(0.0, [Contact.of(PEER.record(FIRST), 0.0)], left=True)
    if not restarted:
        join(engine, 0.0)
        engine.leave(0.0)
        while (due := engine.next_deadline()) is not None and not only(LeaveEnded, engine.handle_timer(due)):
            pass
    engine.rejoin(LATE)
    met_at = LATE + 2 * RACE_S
    engine.context.timers.postpone(met_at + delay_s, met_at + delay_s, 0.0)
    deliver_claim(engine, met_at, PEER.record(FIRST))
    engine.membership.admission.record_heal(met_at)  # the rival is listed beyond the seats in either case
    effects = no_seat(engine, X, now=met_at + delay_s)
    assert bool(only(SteppedDown, effects)) is steps_down


@pytest.mark.parametrize("changes_first", [False, True])
def test_new_seat_count_ends_only_a_probation_that_has_begun(changes_first: bool) -> None:
    """A renewal removes no member, but a node that is still out when it is renewed has no seat to keep."""
    engine = make_engine(Z, Settings.lan(seats=5))
    engine.start(0.0, [Contact.of(PEER.record(FIRST), 0.0)], left=True)
    if changes_first:
        engine.change_terms(Terms(seats=2))
    deliver_claim(engine, 1.0, PEER.record(FIRST))
    if not changes_first:
        engine.change_terms(Terms(seats=2))
    engine.membership.admission.record_heal(1.0)  # the rival is listed beyond the seats
    effects = no_seat(engine, X, now=2.0)
    assert bool(only(SteppedDown, effects)) is changes_first


def test_slow_join_starts_no_second_probation() -> None:
    """A newcomer joins through two seeds, and one of them takes a minute to end its sync."""
    engine = make_engine(Z, Settings.lan(seats=2))
    engine.start(0.0)
    slow, _ = engine.join(0.0, X.record(FIRST).address)
    engine.handle_stream_opened(0.0, slow, X.id)
    join(engine, 0.0)
    assert engine.standing.is_on_probation(0.0)
    engine.handle_stream_message(60.0, slow, JoinAnswer(Claim(X.record(FIRST)), True))
    engine.handle_stream_message(60.0, slow, SyncEnd())
    assert not engine.streams.is_joining
    assert not engine.standing.is_on_probation(60.0)


def test_newcomer_that_lost_leaves_once() -> None:
    engine = joined(2, Z)
    no_seat(engine, X)
    assert only(SteppedDown, no_seat(engine, X)) == []


def test_newcomer_of_the_smallest_id_does_not_step_down() -> None:
    """A newcomer with the smallest id does not step down, and NoSeat without a winner is ignored.

    Its sender may not know all newcomers, and count wrong.
    """
    engine = joined(2, ME, Z.record(FIRST))
    engine.membership.admission.record_heal(LATE)
    deliver_claim(engine, LATE, Y.record(FIRST))
    assert engine.membership.admission.excess
    assert only(SteppedDown, no_seat(engine)) == []
    assert not engine.standing.has_left


@pytest.mark.parametrize("why", ["no excess", "not on probation", "never joined", "left"])
def test_no_seat_is_ignored_by_a_member_with_a_seat(why: str) -> None:
    """NoSeat is accepted only by a node that joined lately and sees the seats exceeded, so a lie removes nobody."""
    engine = joined(2, Z)
    now = LATE + 1
    if why == "no excess":
        effects = no_seat(engine)
    elif why == "not on probation":
        engine.context.timers.postpone(RACE_S + 1, RACE_S + 1, 0.0)
        now = LATE + RACE_S + 1
        engine.membership.admission.record_heal(now)  # the seats are exceeded all the same
        effects = no_seat(engine, X, now=now)
        assert engine.membership.admission.excess == 1
    elif why == "never joined":
        engine = started(Z, Settings.lan(seats=2), PEER.record(FIRST), X.record(FIRST))
        assert engine.membership.admission.excess == 1 or status(engine, X) is None
        effects = no_seat(engine, X, now=0.0)
    else:
        engine.leave(now)
        effects = no_seat(engine, X)
    assert only(SteppedDown, effects) == []
    assert engine.standing.has_left == (why == "left")


# --- a partition heals --------------------------------------------------------------------------


def test_heal_begins_when_a_failed_member_returns() -> None:
    """When a failed member returns, the members that its side admitted are accepted beyond the seats.

    None of them gets NoSeat, and this node refuses joins.
    """
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    failed(engine)
    deliver_claim(engine, LATE, X.record(FIRST))
    assert status(engine, X) is None
    deliver_claim(engine, LATE + 1, SUBJECT.record(FIRST + 1), sender=SUBJECT)
    effects: list[Effect] = []
    for who in (X, Y, Z):
        effects += deliver_claim(engine, LATE + 2, who.record(FIRST), sender=SUBJECT)
    assert all(status(engine, who) is Status.ALIVE for who in (X, Y, Z))
    assert engine.membership.admission.excess == 3
    assert not [who for who in (X, Y, Z) if NoSeat in map(type, messages_to(effects, who.id))]
    assert refusal_of_join(engine, author(50), now=LATE + 2) is Refusal.NODE_LIMIT


def test_heal_begins_when_this_node_refutes_an_accusation() -> None:
    """When this node refutes an accusation, it may have been the one cut off: members beyond the seats are accepted."""
    engine = licensed(2, PEER.record(FIRST))
    deliver_claim(engine, LATE, X.record(FIRST))
    assert status(engine, X) is None
    deliver_claim(engine, LATE, PEER.accuse(ME.id, FIRST))
    deliver_claim(engine, LATE + 1, X.record(FIRST))
    assert status(engine, X) is Status.ALIVE


def test_heal_ends() -> None:
    """Thirty probe intervals after a partition healed, members beyond the seats are refused again; the others stay."""
    engine = licensed(2, PEER.record(FIRST))
    deliver_claim(engine, LATE, PEER.accuse(ME.id, FIRST))
    deliver_claim(engine, LATE, X.record(FIRST))
    engine.context.timers.postpone(HEAL_S + 1, HEAL_S + 1, 0.0)
    deliver_claim(engine, LATE + HEAL_S + 1, Y.record(FIRST))
    assert (status(engine, X), status(engine, Y)) == (Status.ALIVE, None)


@pytest.mark.parametrize("event", ["a suspect's refutation", "a restart", "a leave", "a newcomer"])
def test_heal_begins_only_with_a_failed_members_return(event: str) -> None:
    """A refutation, a restart, a return after a leave and a newcomer do not count as the end of a partition."""
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    if event == "a suspect's refutation":
        suspected(engine)
        deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1))
    elif event == "a restart":
        deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1, start=2))
    elif event == "a leave":
        deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1, has_left=True))
        deliver_claim(engine, LATE, SUBJECT.record(FIRST + 2))
    else:
        deliver_claim(engine, LATE, X.record(FIRST))
    assert engine.membership.apply(LATE, Claim(Y.record(FIRST))).outcome is MergeOutcome.REFUSED
