"""Admission: at a join, in a merge, in competition for the last seat, and after a partition."""

import pytest

from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import StreamVerdict
from shoal.protocol.swim.members.admission import RACE_EXCESS_MAX, RECENT_MAX, Admission, Terms
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.join_check import Candidate
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Process
from tests.protocol.swim.bench import FIRST, PEER, SUBJECT, changes, deliver_claim, only, status
from tests.protocol.swim.licensed import (
    HEAL_S,
    LATE,
    RACE_S,
    X,
    Y,
    Z,
    alive,
    evicted,
    failed,
    left,
    licensed,
    reaped,
    refusal_of_join,
    revoked,
    suspected,
)
from tests.protocol.wire.sample import HOME, Author, author


class Rules:
    """An Admission with as many seats taken, and such ids revoked, as a test sets."""

    def __init__(self, seats: int | None = 3, taken: int = 0, license_id: str = "") -> None:
        self.taken = taken
        self.barred: set[MemberId] = set()
        settings = Settings.lan(seats=seats, license_id=license_id)
        self.admission = Admission(settings, self.barred.__contains__, lambda: self.taken, lambda id: True)

    def check_peer(
        self,
        id: MemberId,
        license_id: str = "",
        *,
        now: float = LATE,
        seated: bool = False,
        known: bool = False,
        lets_in: bool = True,
    ) -> Refusal | None:
        """Return the refusal of a candidate's stream, or None."""
        return self.admission.check_peer(now, id, license_id, seated=seated, known=known or seated, lets_in=lets_in)


# --- at a stream's start ------------------------------------------------------------------------


@pytest.mark.parametrize("lets_in", [True, False])
@pytest.mark.parametrize(("seated", "known"), [(True, True), (False, True), (False, False)])
@pytest.mark.parametrize("full", [True, False])
@pytest.mark.parametrize("expired", [True, False])
@pytest.mark.parametrize("other", [True, False])
@pytest.mark.parametrize("barred", [True, False])
def test_candidate_is_refused_for_the_first_reason(
    barred: bool, other: bool, expired: bool, full: bool, seated: bool, known: bool, lets_in: bool
) -> None:
    """A candidate is refused for the first reason of: revoked, license, expired license, limit.

    The limit does not apply to a member with a seat, nor the expiry to a known member or a stream without a join.
    """
    rules = Rules(seats=3, taken=3 if full else 2, license_id="acme")
    rules.admission.terms = Terms("acme", 3, expired=expired)
    if barred:
        rules.barred.add(X.id)
    expected = None
    if barred:
        expected = Refusal.REVOKED
    elif other:
        expected = Refusal.LICENSE_MISMATCH
    elif not known and expired and lets_in:
        expected = Refusal.LICENSE_EXPIRED
    elif not seated and full:
        expected = Refusal.NODE_LIMIT
    assert rules.check_peer(X.id, "other" if other else "acme", seated=seated, known=known, lets_in=lets_in) is expected


@pytest.mark.parametrize(("after_s", "refusal"), [(0.0, None), (HEAL_S, None), (HEAL_S + 0.1, Refusal.NODE_LIMIT)])
def test_healing_partition_allows_syncs_and_no_joins(after_s: float, refusal: Refusal | None) -> None:
    """While a partition heals, members of the other side may sync with a full cluster, and nobody may join it."""
    rules = Rules(taken=3)
    rules.admission.record_heal(LATE)
    assert rules.check_peer(X.id, now=LATE + after_s, lets_in=False) is refusal
    assert rules.check_peer(X.id, now=LATE + after_s, lets_in=True) is Refusal.NODE_LIMIT


def test_license_without_a_number_of_seats_is_never_full() -> None:
    """A license without a number of seats never refuses by number; members_max is checked by Membership."""
    rules = Rules(seats=None, taken=99_999)
    assert rules.check_peer(X.id) is None
    assert rules.admission.admits(LATE, X.id, "")
    assert not rules.admission.is_full
    assert rules.admission.excess == 0


# --- in a merge ---------------------------------------------------------------------------------


def test_merge_admits_while_there_are_seats() -> None:
    """A merge accepts new members while seats are free, also under an expired license: another member admitted them."""
    rules = Rules(taken=2)
    rules.admission.terms = Terms("", 3, expired=True)
    assert rules.admission.admits(LATE, X.id, "")
    rules.taken = 3
    assert not rules.admission.admits(LATE, X.id, "")


def test_merge_never_admits_the_revoked_or_another_license() -> None:
    rules = Rules(taken=0)
    rules.barred.add(X.id)
    rules.admission.record_heal(LATE)
    assert not rules.admission.admits(LATE, X.id, "")
    assert not rules.admission.admits(LATE, Y.id, "other")


@pytest.mark.parametrize(("after_s", "admitted"), [(0.0, True), (HEAL_S, True), (HEAL_S + 0.1, False)])
def test_merge_admits_beyond_the_limit_while_a_partition_heals(after_s: float, admitted: bool) -> None:
    """For 30 probe intervals after a partition heals a merge accepts members beyond the seats."""
    rules = Rules(taken=30)
    rules.admission.record_heal(LATE)
    assert rules.admission.admits(LATE + after_s, X.id, "") == admitted


@pytest.mark.parametrize(
    ("rival", "after_s", "admitted"),
    [(Z, 0.0, True), (Z, RACE_S, True), (Z, RACE_S + 0.1, False), (X, 0.0, False), (Y, 0.0, False)],
)
def test_merge_admits_a_rival_with_a_smaller_id(rival: Author, after_s: float, admitted: bool) -> None:
    """A merge accepts a newcomer beyond the seats for 10 probe intervals after one of a larger id took the last."""
    rules = Rules(taken=3)
    rules.admission.record_newcomer(LATE, rival.id)
    assert rules.admission.admits(LATE + after_s, Y.id, "") == admitted


def test_merge_admits_a_bounded_number_of_rivals() -> None:
    """A merge accepts at most eight members beyond the seats, whatever their ids."""
    rules = Rules(seats=3, taken=3 + RACE_EXCESS_MAX - 1)
    rules.admission.record_newcomer(LATE, Z.id)
    assert rules.admission.admits(LATE, X.id, "")
    rules.taken += 1
    assert not rules.admission.admits(LATE, X.id, "")


def test_losers_are_the_largest_of_the_newcomers() -> None:
    """As many newcomers as exceed the seats have lost, those with the largest ids.

    None has while a partition heals, or 10 probe intervals after they came.
    """
    rules = Rules(seats=3, taken=3)
    for who in (Y, X, Z):
        rules.admission.record_newcomer(LATE, who.id)
    assert rules.admission.losers(LATE) == []
    for taken, expected in ((4, [Z.id]), (5, [Z.id, Y.id]), (9, [Z.id, Y.id, X.id])):
        rules.taken = taken
        assert rules.admission.losers(LATE) == expected
        assert rules.admission.losers(LATE + RACE_S + 0.1) == []
    rules.admission.record_heal(LATE)
    assert rules.admission.losers(LATE) == []


def test_newcomers_remembered_are_bounded() -> None:
    """The last 64 newcomers are remembered, and none under a license without seats."""
    rules = Rules()
    for number in range(RECENT_MAX + 5):
        rules.admission.record_newcomer(LATE, author(100 + number).id)
    assert rules.admission.rivals(LATE) == [author(105 + number).id for number in range(RECENT_MAX)]
    unlimited = Rules(seats=None)
    unlimited.admission.record_newcomer(LATE, X.id)
    assert unlimited.admission.rivals(LATE) == []


# --- seats --------------------------------------------------------------------------------------


SEATS = {alive: 1, suspected: 1, failed: 1, evicted: 0, left: 0, reaped: 0, revoked: 0}


@pytest.mark.parametrize("happens", SEATS)
def test_seat_is_held_by_the_alive_suspect_and_failed(happens) -> None:  # type: ignore[no-untyped-def]
    """Alive, suspect and failed members hold seats; those that left, were reaped or are revoked do not."""
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    happens(engine)
    free = not SEATS[happens]
    assert engine.membership.seats_taken == 2 + SEATS[happens]
    assert refusal_of_join(engine, X) is (None if free else Refusal.NODE_LIMIT)
    deliver_claim(engine, LATE, X.record(FIRST))
    assert (status(engine, X) is Status.ALIVE) == free
    assert engine.counters.claims_refused == (0 if free else 1)


@pytest.mark.parametrize("happens", SEATS)
def test_seat_of_a_member_that_left_is_free_for_others(happens) -> None:  # type: ignore[no-untyped-def]
    """A member that left or was reaped does not return to a full cluster; one that only failed does."""
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    happens(engine)
    deliver_claim(engine, LATE, X.record(FIRST))
    deliver_claim(engine, LATE + RACE_S + 1, SUBJECT.record(FIRST + 2), sender=SUBJECT)
    returns = happens not in (left, reaped, revoked)
    assert (status(engine) is Status.ALIVE) == returns
    assert engine.membership.admission.excess == (1 if happens is evicted else 0)


def test_seat_count_follows_a_failed_member_that_returns() -> None:
    """A failed member that returns is counted once."""
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    for happens, expected in ((failed, 3), (alive, 3)):
        happens(engine)
        assert engine.membership.seats_taken == expected
    deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1))
    assert status(engine) is Status.ALIVE
    assert engine.membership.seats_taken == 3


def test_lone_node_takes_one_seat_until_it_leaves() -> None:
    engine = licensed(1)
    assert engine.membership.seats_taken == 1
    assert refusal_of_join(engine, X) is Refusal.NODE_LIMIT
    engine.leave(LATE)
    assert engine.membership.seats_taken == 0


def test_changed_terms_apply_to_the_next_join() -> None:
    """A changed license applies to the next join, and removes nobody."""
    engine = licensed(2, PEER.record(FIRST))
    assert refusal_of_join(engine, X) is Refusal.NODE_LIMIT
    for terms, expected in (
        (Terms("", 3), None),
        (Terms("", 3, expired=True), Refusal.LICENSE_EXPIRED),
        (Terms("", None), None),
        (Terms("", 1), Refusal.NODE_LIMIT),
    ):
        engine.change_terms(terms)
        assert refusal_of_join(engine, X) is expected
    assert status(engine, PEER) is Status.ALIVE
    assert engine.membership.admission.excess == 1


def test_expired_terms_refuse_joins_only() -> None:
    engine = licensed(5, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.change_terms(Terms("", 5, expired=True))
    assert refusal_of_join(engine, X) is Refusal.LICENSE_EXPIRED
    assert refusal_of_join(engine, SUBJECT) is None
    deliver_claim(engine, LATE, X.record(FIRST))
    assert status(engine, X) is Status.ALIVE
    assert refusal_of_join(engine, X) is None


def test_expired_terms_admit_a_member_that_left() -> None:
    """An expired license does not refuse a member that left while it is listed and a seat is free."""
    engine = licensed(3, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.change_terms(Terms("", 3, expired=True))
    left(engine)
    assert refusal_of_join(engine, SUBJECT) is None
    deliver_claim(engine, LATE, X.record(FIRST))
    assert refusal_of_join(engine, SUBJECT) is Refusal.NODE_LIMIT


def test_expired_terms_do_not_keep_this_node_from_joining() -> None:
    """An expired license does not keep this node from joining others: the responder decides."""
    engine = licensed(5)
    engine.change_terms(Terms("", 5, expired=True))
    candidate = Candidate(PEER.id, PEER.key, "n2", "", HOME, Purpose.JOIN, Process(1, 1))
    assert only(StreamVerdict, engine.handle_stream_proposed(LATE, 7, candidate, dialled=True)) == [
        StreamVerdict(7, None)
    ]


@pytest.mark.parametrize("happens", [alive, suspected, failed, evicted, left])
def test_record_of_another_license_from_a_known_member_is_refused(happens) -> None:  # type: ignore[no-untyped-def]
    """A known member's record under another license is refused, and its held state stays."""
    engine = licensed(9, PEER.record(FIRST), SUBJECT.record(FIRST))
    happens(engine)
    engine.context.drain()
    before, root = status(engine), engine.membership.hash.digest
    effects = deliver_claim(engine, LATE, SUBJECT.record(FIRST + 5, license_id="other"), sender=SUBJECT)
    assert status(engine) is before
    assert engine.membership.hash.digest == root
    assert changes(effects) == []
    assert engine.counters.claims_refused == 1
    deliver_claim(engine, LATE, SUBJECT.record(FIRST + 6), sender=SUBJECT)
    assert status(engine) is Status.ALIVE
    assert engine.counters.claims_refused == 1


def test_left_record_under_another_license_is_accepted() -> None:
    engine = licensed(9, PEER.record(FIRST), SUBJECT.record(FIRST))
    deliver_claim(engine, LATE, SUBJECT.record(FIRST + 1, has_left=True, license_id="other"))
    assert status(engine) is Status.LEFT
