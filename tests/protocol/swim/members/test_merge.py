"""The merge of a member's state: statements in any order and number give every node the same result."""

from functools import reduce
from itertools import permutations
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members.merge import ACCUSATIONS_MAX, MemberState, add_statement, merge, record_rank
from shoal.protocol.wire.statement import Accusation, Eviction, MemberStatement, Record
from tests.protocol.wire.sample import author

SUBJECT = author(0)
ACCUSERS = [author(index) for index in range(1, 13)]

salts = st.sampled_from([b"", b"x", b"y"])
few = st.integers(1, 3)
records = st.builds(
    lambda i, g, s, salt: SUBJECT.record(i, has_left=g, start=s, salt=salt),
    few,
    st.booleans(),
    st.integers(1, 2),
    salts,
)
"""An equivocating subject: several records, and signatures, of one incarnation."""
accusations = st.builds(
    lambda who, i, salt: who.accuse(SUBJECT.id, i, salt=salt), st.sampled_from(ACCUSERS), few, salts
)
evictions = st.builds(
    lambda who, i, p, salt: who.evict(SUBJECT.id, i, prune=p, salt=salt),
    st.sampled_from(ACCUSERS),
    few,
    st.booleans(),
    salts,
)
statements: st.SearchStrategy[MemberStatement] = st.one_of(records, accusations, evictions)


def add_all(entry: MemberState, history: list[MemberStatement]) -> MemberState:
    """Merge one statement after another."""
    return reduce(add_statement, history, entry)


entries = st.builds(
    lambda record, history: add_all(MemberState(record), history), records, st.lists(statements, max_size=25)
)


@pytest.mark.slow
@given(entries, entries)
def test_merge_is_commutative(one: MemberState, other: MemberState) -> None:
    assert merge(one, other) == merge(other, one)


@pytest.mark.slow
@given(entries, entries, entries)
def test_merge_is_associative(one: MemberState, two: MemberState, three: MemberState) -> None:
    assert merge(merge(one, two), three) == merge(one, merge(two, three))


@pytest.mark.slow
@given(entries, entries)
def test_merge_is_idempotent(one: MemberState, other: MemberState) -> None:
    assert merge(one, one) == one
    assert merge(merge(one, other), other) == merge(one, other)


@pytest.mark.slow
@given(entries, entries)
def test_merge_is_monotonic(one: MemberState, other: MemberState) -> None:
    """A merge never lowers the record's rank, and loses no accusation or eviction of the same incarnation."""
    merged = merge(one, other)
    assert record_rank(merged.record) >= max(record_rank(one.record), record_rank(other.record))
    if merged.record.incarnation == one.record.incarnation:
        assert len(merged.accusations) >= len(one.accusations)
        assert merged.eviction is not None or one.eviction is None


@pytest.mark.slow
@given(entries, statements)
def test_add_statement_is_monotonic_and_idempotent(entry: MemberState, statement: MemberStatement) -> None:
    """Adding a statement never lowers the record's rank; a repeated one returns the same object."""
    once = add_statement(entry, statement)
    assert record_rank(once.record) >= record_rank(entry.record)
    assert add_statement(once, statement) is once


def statements_of(entry: MemberState) -> list[MemberStatement]:
    """Return a state's statements as a sync sends them: the record first."""
    return [entry.record, *entry.accusations, *([entry.eviction] if entry.eviction else [])]


@pytest.mark.slow
@given(entries, entries)
def test_adding_statements_individually_equals_a_merge(one: MemberState, other: MemberState) -> None:
    assert add_all(one, statements_of(other)) == merge(one, other)


@pytest.mark.slow
@given(st.lists(records, min_size=1, max_size=4), st.lists(st.one_of(accusations, evictions), max_size=6), st.randoms())
def test_accusations_in_any_order_have_one_result(
    held: list[Record], accusations_against: list[MemberStatement], rng: Random
) -> None:
    top = MemberState(max(held, key=record_rank))
    shuffled = list(accusations_against)
    rng.shuffle(shuffled)
    assert add_all(top, accusations_against) == add_all(top, shuffled)


@pytest.mark.slow
@given(st.lists(statements, max_size=60))
def test_entry_is_bounded_and_consistent(history: list[MemberStatement]) -> None:
    """A state has at most 8 accusations, one per accuser, all of the record's incarnation."""
    entry = add_all(MemberState(SUBJECT.record(1)), history)
    assert len(entry.accusations) <= ACCUSATIONS_MAX
    assert len({accusation.accuser for accusation in entry.accusations}) == len(entry.accusations)
    accusations_against: list[Accusation | Eviction] = [
        *entry.accusations,
        *([entry.eviction] if entry.eviction else []),
    ]
    assert {accusation.incarnation for accusation in accusations_against} <= {entry.record.incarnation}


def test_entry_keeps_the_same_eight_of_twelve_accusers_in_any_order() -> None:
    """Of twelve accusers the same eight are kept in any order: those of the smallest hashes."""
    history = [accuser.accuse(SUBJECT.id) for accuser in ACCUSERS]
    start = MemberState(SUBJECT.record(1))
    forward = add_all(start, list(history))
    assert len(forward.accusations) == 8
    assert add_all(start, list(reversed(history))) == forward


def test_entry_has_one_accusation_per_accuser() -> None:
    """A second accusation by one accuser replaces its first or is dropped."""
    entry = MemberState(SUBJECT.record(1))
    for salt in (b"", b"x", b"y", b"z"):
        entry = add_statement(entry, ACCUSERS[0].accuse(SUBJECT.id, salt=salt))
    assert len(entry.accusations) == 1


def test_entry_left_wins_against_alive_of_the_same_incarnation() -> None:
    alive, has_left = SUBJECT.record(2), SUBJECT.record(2, has_left=True)
    for order in permutations((alive, has_left)):
        assert add_all(MemberState(SUBJECT.record(1)), list(order)).record == has_left


def test_entry_larger_incarnation_drops_all_accusations() -> None:
    """A larger incarnation drops all accusations and the eviction: it is the refutation."""
    entry = add_all(MemberState(SUBJECT.record(1)), [ACCUSERS[0].accuse(SUBJECT.id), ACCUSERS[1].evict(SUBJECT.id)])
    assert add_statement(entry, SUBJECT.record(2)) == MemberState(SUBJECT.record(2))


def test_entry_accusation_of_another_incarnation_changes_nothing() -> None:
    """An accusation of another incarnation changes nothing: it is refuted already, or of a record never signed."""
    entry = MemberState(SUBJECT.record(2))
    for incarnation in (1, 3):
        assert add_statement(entry, ACCUSERS[0].accuse(SUBJECT.id, incarnation)) is entry
        assert add_statement(entry, ACCUSERS[0].evict(SUBJECT.id, incarnation)) is entry


def test_entry_accusation_by_its_subject_changes_nothing() -> None:
    """An accusation by its subject changes nothing: a member that wants to go sends a left record."""
    entry = MemberState(SUBJECT.record(1))
    assert add_statement(entry, SUBJECT.accuse(SUBJECT.id)) is entry


def test_entry_prune_beats_plain_eviction() -> None:
    plain, prune = ACCUSERS[0].evict(SUBJECT.id), ACCUSERS[1].evict(SUBJECT.id, prune=True)
    for order in permutations((plain, prune)):
        assert add_all(MemberState(SUBJECT.record(1)), list(order)).eviction == prune
