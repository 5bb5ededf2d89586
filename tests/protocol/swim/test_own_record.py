"""A node's own record: its incarnations, and how the node answers accusations and records of itself."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Cloned, DuplicateFound, LeaveEnded, PersistPresence, PersistReserve
from shoal.protocol.swim.own_record import FORGOTTEN_AHEAD_MAX, REFUTATIONS_BURST, RESERVE_STEP, first_incarnation
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.field import INCARNATION_MAX
from shoal.protocol.wire.message import Claim, Forgotten
from shoal.protocol.wire.statement import RECORD_SIZE_MAX, Accusation
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    make_engine,
    only,
    started,
    statements_to,
)


def test_first_incarnation_never_goes_back() -> None:
    """The first incarnation is the larger of the stored reserve and the clock, with room left for a whole reserve."""
    assert first_incarnation(0, 0) == 1
    assert first_incarnation(10, 99) == 99
    assert first_incarnation(99, 10) == 99
    assert first_incarnation(INCARNATION_MAX, 0) + RESERVE_STEP == INCARNATION_MAX


def test_reserve_is_moved_when_half_of_it_is_used() -> None:
    """The reserve on disk is raised once half of it is used, and before a record that needs it is sent."""
    engine = started()
    engine.local.incarnation = FIRST + RESERVE_STEP // 2
    (persist,) = only(PersistReserve, engine.set_tags(0.0, {"a": "b"}, ()))
    assert persist.incarnation == engine.local.incarnation + RESERVE_STEP
    assert only(PersistReserve, engine.set_tags(0.0, {"a": "c"}, ())) == []


@pytest.mark.parametrize("accusation", [PEER.accuse(ME.id, FIRST), PEER.evict(ME.id, FIRST)])
def test_accusation_is_refuted_and_its_sender_answered(accusation) -> None:  # type: ignore[no-untyped-def]
    """An accusation or eviction of this node is refuted at the next incarnation; its sender gets the new record."""
    engine = started(ME, None, PEER.record(FIRST))
    effects = deliver_claim(engine, 0.0, accusation)
    assert engine.local.incarnation == FIRST + 1
    assert engine.local.record in statements_to(effects, PEER.id)
    assert engine.context.awareness.score == isinstance(accusation, Accusation)
    assert engine.own_member.status is Status.ALIVE


@pytest.mark.parametrize("incarnation", [FIRST - 1, FIRST + 1, INCARNATION_MAX])
def test_accusation_at_another_incarnation_is_corrected_not_refuted(incarnation: int) -> None:
    """An accusation at another incarnation is answered with the current record and not refuted.

    At a lower one it is refuted already; a higher one this node never signed.
    """
    engine = started(ME, None, PEER.record(FIRST))
    effects = deliver_claim(engine, 0.0, PEER.accuse(ME.id, incarnation))
    assert engine.local.incarnation == FIRST
    assert statements_to(effects, PEER.id) == [engine.local.record]


def test_refutations_are_rate_limited_and_none_is_lost() -> None:
    """Refutations beyond a burst are sent at a limited rate; the last accusation is refuted without a repetition."""
    engine = started(ME, None, PEER.record(FIRST))
    for _ in range(REFUTATIONS_BURST + 5):
        deliver_claim(engine, 0.0, PEER.accuse(ME.id, engine.local.incarnation))
    assert engine.local.incarnation == FIRST + REFUTATIONS_BURST
    advance(engine, 0.55)
    assert engine.local.incarnation == FIRST + REFUTATIONS_BURST + 1
    advance(engine, 5.0)
    assert engine.local.incarnation == FIRST + REFUTATIONS_BURST + 1


def test_forgotten_raises_the_incarnation_once() -> None:
    """A Forgotten about this node raises its incarnation once, and only if it names the current one."""
    engine = started(ME, None, PEER.record(FIRST))
    for incarnation in (FIRST, FIRST, FIRST - 1, FIRST + 7):
        deliver_message(engine, 0.0, Forgotten(ME.id, incarnation))
    assert engine.local.incarnation == FIRST + 1


def test_leave_is_never_refuted() -> None:
    """A node that left refutes nothing: accused, evicted, forgotten or shown a later record, it stays left."""
    engine = started(ME, None, PEER.record(FIRST))
    engine.leave(0.0)
    gone = engine.local.incarnation
    deliver_claim(engine, 0.0, PEER.accuse(ME.id, gone))
    deliver_claim(engine, 0.0, PEER.evict(ME.id, gone))
    deliver_message(engine, 0.0, Forgotten(ME.id, gone))
    assert engine.local.incarnation == gone
    deliver_claim(engine, 0.0, ME.record(gone + 5))
    assert engine.standing.has_left
    assert engine.own_member.status is Status.LEFT
    assert engine.local.incarnation == gone + 6


def test_own_record_with_a_higher_incarnation_is_superseded() -> None:
    """A record of this node above its incarnation is from its past, as after a restored backup: it is superseded."""
    engine = started(ME, None, PEER.record(FIRST))
    effects = deliver_claim(engine, 0.0, ME.record(FIRST + 100, start=2))
    assert engine.local.incarnation == FIRST + 101
    assert only(Cloned, effects) == []


@pytest.mark.parametrize(("begun", "goes_on"), [(FIRST + 1, False), (FIRST - 1, True)])
def test_record_with_this_start_as_twin_shows_another_process(begun: int, goes_on: bool) -> None:
    """A record of this node that names its start as a twin's shows another process with the same identity.

    The process that began at the smaller incarnation ends.
    """
    engine = started(ME, None, PEER.record(FIRST))
    twin = ME.record(FIRST + 100, begun=begun, start=2, twin=1)
    effects = deliver_claim(engine, 0.0, twin)
    assert only(DuplicateFound if goes_on else Cloned, effects)
    assert only(Cloned if goes_on else DuplicateFound, effects) == []
    assert engine.local.incarnation == (FIRST + 101 if goes_on else FIRST)


@pytest.mark.parametrize("later", [0.0, 5.0])
def test_records_of_two_earlier_starts_are_not_twins(later: float) -> None:
    """Records of two earlier starts, replayed or held by others, are this node's past and not a twin's."""
    engine = started(ME, None, PEER.record(FIRST))
    deliver_claim(engine, 0.0, ME.record(FIRST + 100, start=2))
    assert only(Cloned, deliver_claim(engine, later, ME.record(FIRST + 200, start=3))) == []
    assert engine.local.incarnation == FIRST + 201


def test_own_record_of_the_largest_incarnation_is_a_clone_not_an_exception() -> None:
    """A record of this node with the largest incarnation ends it as a clone: nothing can be signed above it."""
    engine = started(ME, None, PEER.record(FIRST))
    effects = deliver_claim(engine, 0.0, ME.record(INCARNATION_MAX, start=2))
    assert only(Cloned, effects)
    assert engine.local.incarnation == FIRST


def test_echo_of_own_record_changes_nothing() -> None:
    engine = started(ME, None, PEER.record(FIRST))
    assert deliver_claim(engine, 0.0, engine.local.record) == []
    assert engine.local.incarnation == FIRST


@pytest.mark.parametrize(
    "tags",
    [{"k" * 65: "v"}, {"k": "v" * 2_049}, {"": "v"}, {"k": "a\nb"}, {f"{i:02}": "" for i in range(33)},
     {f"{i:02}": "v" * 200 for i in range(20)}],
)  # fmt: skip
def test_tags_out_of_bounds_change_nothing(tags: dict[str, str]) -> None:
    engine = started()
    record = engine.local.record
    with pytest.raises(InvalidRequest):
        engine.set_tags(0.0, tags, ())
    assert engine.local.record is record


@pytest.mark.slow
def test_record_that_fits_has_room_for_every_refutation() -> None:
    """Tags that are accepted leave room in the record for every later refutation.

    It grows by the start of a twin, and by its incarnation's rise since the start, as after a clock that was ahead.
    """
    engine = started(ME, None, PEER.record(FIRST))

    def fits(size: int) -> bool:
        engine.set_tags(0.0, {"a": "x" * min(size, 255), "b": "x" * max(0, size - 255)}, ())
        return not engine.local.large_tags

    size = next(size for size in range(1_000) if not fits(size))
    assert fits(size - 1)
    assert engine.local.record.capabilities
    deliver_claim(engine, 0.0, ME.record(FIRST + (1 << 40), begun=FIRST, start=(1 << 64) - 1))
    assert len(engine.local.record.tags[0][1] + engine.local.record.tags[1][1]) == size - 1
    assert len(engine.local.record.raw) == RECORD_SIZE_MAX


def test_tags_are_set_and_deleted() -> None:
    """Tags are set and deleted at the next incarnation, in the order of their keys."""
    engine = started()
    engine.set_tags(0.0, {"b": "1", "a": "2"}, ())
    engine.set_tags(0.0, {"c": "3"}, ("b", "unknown"))
    assert engine.own_member.record.tags == (("a", "2"), ("c", "3"))
    assert engine.local.incarnation == FIRST + 2


def test_engine_not_started_has_no_own_member() -> None:
    with pytest.raises(InvalidRequest):
        _ = make_engine().own_member


# --- leaving ------------------------------------------------------------------------------------


def test_leave_of_a_node_alone_ends_at_once_and_is_stored_first() -> None:
    """A node without other members leaves at once; the effect that stores it comes first."""
    effects = started().leave(0.0)
    assert isinstance(effects[0], PersistPresence)
    assert effects[-1] == LeaveEnded()


def test_leave_without_answers_ends_after_five_seconds() -> None:
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    effects = engine.leave(1.0)
    assert only(LeaveEnded, effects) == []
    assert only(LeaveEnded, advance(engine, 5.9)) == []
    assert only(LeaveEnded, advance(engine, 6.1)) == [LeaveEnded()]
    assert only(LeaveEnded, advance(engine, 60.0)) == []


def test_second_leave_ends_immediately() -> None:
    engine = started()
    engine.leave(0.0)
    assert engine.leave(1.0) == [LeaveEnded()]


def test_leave_sends_the_left_record_with_each_ping() -> None:
    engine = started(ME, Settings.local(), PEER.record(FIRST))
    has_left = [s for s in statements_to(engine.leave(0.0), PEER.id) if s == engine.local.record]
    assert has_left
    assert engine.local.record.has_left


def test_accusations_raise_awareness_three_times_and_then_rarely() -> None:
    """Accusations raise the awareness score three times, and then once in ten intervals.

    However many accuse each new incarnation, they cannot keep a healthy member's awareness at its worst.
    """
    engine = started(ME, None, PEER.record(5), ACCUSER.record(5))
    for _ in range(3):
        deliver_claim(engine, 0.0, PEER.accuse(ME.id, engine.local.incarnation))
        deliver_claim(engine, 0.0, ACCUSER.accuse(ME.id, engine.local.incarnation))
    assert engine.counters.refutations == 6
    assert engine.context.awareness.score == 3
    engine.local.answer_claim(9.0, Claim(ACCUSER.accuse(ME.id, engine.local.incarnation)))
    assert engine.context.awareness.score == 3
    engine.local.answer_claim(10.0, Claim(ACCUSER.accuse(ME.id, engine.local.incarnation)))
    assert engine.context.awareness.score == 4


def test_later_incarnation_in_a_sync_is_outranked_within_limits() -> None:
    engine = started(ME, None, PEER.record(FIRST))
    for incarnation in (FIRST + FORGOTTEN_AHEAD_MAX + 1, FIRST + 100, FIRST + 200):
        engine.updates.outrank_forgotten(0.0, incarnation)
    assert engine.local.incarnation == FIRST + 101
