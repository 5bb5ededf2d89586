"""The merge of facts: any order and repetition, and owners that sign two facts of the same version, give one result."""

from collections.abc import Sequence

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from shoal.protocol.swim.members import fact_store as facts_module
from shoal.protocol.swim.members.fact_store import FactOutcome, Facts
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.wire.fact import WATERMARK_KEY, Fact, fact_id
from shoal.protocol.wire.message import Summary, Topic
from tests.protocol.wire.fact_sample import sign_fact, sign_watermark
from tests.protocol.wire.sample import Author, author
from tests.support.effort import examples

ONE, OTHER = author(1), author(2)
ALL_BUCKETS = bytes(range(256))

owners = st.sampled_from((ONE, ONE, ONE, OTHER))
keys = st.sampled_from((b"a", b"b", b"c", b"d", WATERMARK_KEY))
versions = st.integers(1, 9)
"""Few, so that versions of different facts and of the watermark collide."""


@st.composite
def _any_fact(draw: st.DrawFn) -> Fact:
    key = draw(keys)
    value = b"" if key == WATERMARK_KEY else draw(st.sampled_from((b"", b"x", b"y" * 50)))
    return sign_fact(draw(owners), key, draw(versions), value, salt=draw(st.sampled_from((b"", b"1", b"2"))))


histories = st.lists(_any_fact(), max_size=14)


def make(history: Sequence[Fact] = ()) -> Facts:
    """Return a store that merged facts in this order."""
    held = Facts(ViewHash())
    for fact in history:
        held.merge(fact)
    return held


def lines(held: Facts, buckets: bytes = ALL_BUCKETS) -> list[Summary]:
    """Return the summaries of a sync's listing: facts, and then watermarks."""
    topics = (Topic.FACT, Topic.WATERMARK)
    return [line for topic in topics for bucket in buckets for line in held.summaries(bucket, topic)]


def content(held: Facts) -> set[bytes]:
    """Return all held facts, raw."""
    return {fact.raw for fact in held}


@pytest.mark.slow
@given(histories, st.randoms(use_true_random=False))
def test_fact_merge_is_order_independent(history: list[Fact], random: object) -> None:
    """The merge is commutative and associative, also with watermarks and equivocation; hash and listing agree."""
    shuffled = list(history)
    random.shuffle(shuffled)  # type: ignore[attr-defined]
    one, other = make(history), make(shuffled)
    assert content(one) == content(other)
    assert one._hash.digest == other._hash.digest
    assert lines(one) == lines(other)


@pytest.mark.slow
@given(histories, histories)
def test_store_merge_is_commutative(left: list[Fact], right: list[Fact]) -> None:
    one, other = make(left), make(right)
    ours, theirs = list(one), list(other)
    for fact in theirs:
        one.merge(fact)
    for fact in ours:
        other.merge(fact)
    assert content(one) == content(other) == content(make([*left, *right]))


@pytest.mark.slow
@given(histories)
def test_merge_of_held_facts_changes_nothing(history: list[Fact]) -> None:
    """The merge is idempotent: each fact is known or outdated the second time, and the hash stays."""
    held = make(history)
    before, root = content(held), held._hash.digest
    for fact in history:
        outcome = held.merge(fact)
        assert outcome is (FactOutcome.KNOWN if fact.raw in before else FactOutcome.STALE)
    assert (content(held), held._hash.digest) == (before, root)


@pytest.mark.slow
@given(histories)
def test_merge_is_monotonic(history: list[Fact]) -> None:
    """A key's version never falls, and a removed fact never returns."""
    held = make()
    gone: set[bytes] = set()
    for fact in history:
        before = {(f.owner, f.key): f for f in held}
        held.merge(fact)
        for (owner, key), old in before.items():
            now = held.get(owner, key)
            if now is None:
                watermark = held.get(owner, WATERMARK_KEY)
                assert watermark is not None
                assert watermark.version >= old.version
            else:
                assert now.version >= old.version
        gone |= {f.raw for f in before.values()} - content(held)
        assert not gone & content(held)


@pytest.mark.slow
@given(histories)
def test_no_stored_fact_is_below_its_owners_watermark(history: list[Fact]) -> None:
    held = make(history)
    for who in (ONE, OTHER):
        watermark = held.get(who.id, WATERMARK_KEY)
        below = -1 if watermark is None else watermark.version
        assert all(fact.version > below for key, fact in held.of(who.id).items() if key != WATERMARK_KEY)


@pytest.mark.slow
@given(histories)
def test_no_fact_returns_below_a_watermark(history: list[Fact]) -> None:
    """After a watermark each older fact is outdated, and the watermark is the answer to it."""
    held = make(history)
    watermark = sign_watermark(ONE, 9)
    held.merge(watermark)
    drawn = held.get(ONE.id, WATERMARK_KEY)
    for fact in history:
        if fact.owner == ONE.id and fact.key != WATERMARK_KEY:
            assert held.beats(fact) is drawn
            assert held.merge(fact) is FactOutcome.STALE
    assert set(held.of(ONE.id)) == {WATERMARK_KEY}


@pytest.mark.slow
@given(histories, histories)
def test_hashes_match_exactly_when_contents_match(left: list[Fact], right: list[Fact]) -> None:
    one, other = make(left), make(right)
    assert (one._hash.digest == other._hash.digest) == (content(one) == content(other))
    assert (one._hash.encode_buckets() == other._hash.encode_buckets()) == (content(one) == content(other))


@pytest.mark.slow
@given(histories)
def test_stale_fact_has_a_stored_replacement(history: list[Fact]) -> None:
    held = make()
    for fact in history:
        better = held.beats(fact)
        outcome = held.merge(fact)
        assert (outcome is FactOutcome.STALE) == (better is not None)
        if better is not None:
            assert better.raw in content(held)
            assert make([fact]).merge(better) is FactOutcome.NEWS
            assert make([better]).merge(fact) is FactOutcome.STALE


@pytest.mark.slow
@given(histories)
def test_listing_lookup_and_count_agree(history: list[Fact]) -> None:
    held = make(history)
    listed = lines(held)
    assert len(listed) == len(held) == len(content(held))
    assert listed == sorted(listed, key=lambda line: (line.topic, line.id[-1], line.id))
    for line in listed:
        fact = held.find(line.id)
        assert fact is not None
        assert (fact_id(fact.owner, fact.key), fact.version) == (line.id, line.version)
        assert held.get(fact.owner, fact.key) is fact
        assert (line.topic is Topic.WATERMARK) == (fact.key == WATERMARK_KEY)
    some = bytes((3, 200))
    assert lines(held, some) == [line for line in listed if line.id[-1] in some]


@pytest.mark.slow
@given(histories)
def test_drop_removes_only_that_owners_facts(history: list[Fact]) -> None:
    """Dropping an owner removes all its facts and no others; they can be merged again."""
    held = make(history)
    held.drop(ONE.id)
    assert content(held) == content(make([fact for fact in history if fact.owner == OTHER.id]))
    assert held._hash.digest == make([fact for fact in history if fact.owner == OTHER.id])._hash.digest
    for fact in history:
        held.merge(fact)
    assert content(held) == content(make(history))


def fill(held: Facts, who: Author, count: int, *, version: int = 10) -> None:
    """Merge this many facts of one owner."""
    for number in range(count):
        assert held.merge(sign_fact(who, b"%d" % number, version + number, b"v")) is FactOutcome.NEWS


def test_owner_keeps_its_newest_facts_up_to_the_count(monkeypatch: pytest.MonkeyPatch) -> None:
    """An owner beyond its count of facts loses its oldest, which does not return; other owners are unaffected."""
    monkeypatch.setattr(facts_module, "FACTS_MAX", 5)
    held = make()
    fill(held, ONE, 5)
    assert held.merge(sign_fact(ONE, b"more", 99, b"v")) is FactOutcome.NEWS
    assert set(held.of(ONE.id)) == {b"1", b"2", b"3", b"4", b"more"}
    before, root = content(held), held._hash.digest
    assert held.merge(sign_fact(ONE, b"0", 10, b"v")) is FactOutcome.REFUSED
    assert held.merge(sign_fact(ONE, b"yet older", 3, b"v")) is FactOutcome.REFUSED
    assert (content(held), held._hash.digest) == (before, root)
    assert held.merge(sign_fact(ONE, b"1", 98, b"other")) is FactOutcome.NEWS
    assert held.merge(sign_fact(ONE, b"1", 97, b"old")) is FactOutcome.STALE
    assert held.merge(sign_fact(OTHER, b"more", 1, b"v")) is FactOutcome.NEWS


def test_eviction_index_stays_bounded_under_updates(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(facts_module, "FACTS_MAX", 5)
    held, who = make(), author(1)
    fill(held, who, 7)
    for version in range(100, 200):
        held.merge(sign_fact(who, b"changing", version, b"v"))
        assert sum(map(len, (held._owned[who.id].oldest or {}).values())) <= 2 * 5
    assert len(held.of(who.id)) == 5
    fill(held, who, 7, version=1_000)
    assert {fact.version for fact in held.of(who.id).values()} == {1_002, 1_003, 1_004, 1_005, 1_006}


def test_owner_keeps_its_newest_facts_up_to_the_size(monkeypatch: pytest.MonkeyPatch) -> None:
    """An owner beyond its total size loses its oldest facts until the rest fits."""
    monkeypatch.setattr(facts_module, "FACTS_SIZE_MAX", 1_000)
    held = make()
    assert held.merge(sign_fact(ONE, b"a", 1, bytes(700))) is FactOutcome.NEWS
    assert held.merge(sign_fact(ONE, b"b", 2, bytes(200))) is FactOutcome.NEWS
    assert set(held.of(ONE.id)) == {b"b"}
    assert held.merge(sign_fact(ONE, b"a", 1, bytes(700))) is FactOutcome.REFUSED
    assert held.merge(sign_fact(ONE, b"a", 3, bytes(200))) is FactOutcome.NEWS
    assert set(held.of(ONE.id)) == {b"a", b"b"}


def test_bytes_are_counted_as_facts_come_and_go() -> None:
    """The counted size follows facts that are replaced, removed by a watermark, or dropped."""
    held = make()
    fill(held, ONE, 20)
    held.merge(sign_fact(ONE, b"3", 50, bytes(500)))
    held.merge(sign_watermark(ONE, 20))
    owned = held._owned[ONE.id]
    assert owned.size == sum(len(fact.raw) for fact in held.of(ONE.id).values())
    assert len(held) == len(owned.facts)
    held.drop(ONE.id)
    assert (len(held), held._hash.digest) == (0, ViewHash().digest)


def test_watermark_of_an_owner_at_its_bound_is_accepted(monkeypatch: pytest.MonkeyPatch) -> None:
    """The watermark of an owner at its bound is accepted: it makes room."""
    monkeypatch.setattr(facts_module, "FACTS_MAX", 5)
    held = make()
    fill(held, ONE, 5)
    assert held.merge(sign_watermark(ONE, 12)) is FactOutcome.NEWS
    assert set(held.of(ONE.id)) == {b"3", b"4", WATERMARK_KEY}


@settings(max_examples=examples(60))
@given(st.permutations(range(9)))
def test_owner_beyond_its_bound_has_one_result_in_any_order(order: list[int]) -> None:
    """Facts of an owner beyond its bound leave the same store in whatever order they arrive.

    Otherwise the views of two members would differ permanently.
    """
    every = [sign_fact(ONE, b"%d" % number, 1 + number, b"v") for number in range(9)]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(facts_module, "FACTS_MAX", 5)
        assert content(make([every[number] for number in order])) == content(make(every))


crowded_histories = st.lists(
    st.tuples(st.integers(1, 4), st.integers(0, 9), st.integers(1, 5)), max_size=16, unique_by=lambda row: row[:2]
).map(lambda rows: [sign_fact(author(who), b"%d" % key, version, b"v") for who, key, version in rows])
"""Facts of owners with few and with many."""


@pytest.mark.slow
@given(crowded_histories, st.randoms(use_true_random=False))
def test_owners_beyond_the_total_bound_have_one_result_in_any_order(every: list[Fact], random: object) -> None:
    """Facts of many owners beyond the bound of all leave the same store in any order, also at one of the owners."""
    shuffled = list(every)
    random.shuffle(shuffled)  # type: ignore[attr-defined]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(facts_module, "FACTS_TOTAL_MAX", 6)
        held = make(every)
        assert content(make(shuffled)) == content(held)
        assert len(held) == min(len(every), 6)
        owner = Facts(ViewHash(), ONE.id)
        for fact in shuffled:
            owner.merge(fact)
    if len(held.of(ONE.id)) == len(owner.of(ONE.id)):
        assert content(owner) == content(held)


def test_owner_with_the_most_facts_loses_some_beyond_the_total_bound(monkeypatch: pytest.MonkeyPatch) -> None:
    """Beyond the bound of all facts the owner with the most loses some, and never this node or a newcomer.

    A holder of the cluster key can invent owners endlessly.
    """
    monkeypatch.setattr(facts_module, "FACTS_TOTAL_MAX", 6)
    newcomer = author(3)
    held = Facts(ViewHash(), OTHER.id)
    fill(held, ONE, 6)
    fill(held, newcomer, 2)
    assert set(held.of(ONE.id)) == {b"2", b"3", b"4", b"5"}
    assert [fact.key for fact in held.pop_dropped()] == [b"0", b"1"]
    assert held.merge(sign_fact(ONE, b"1", 11, b"v")) is FactOutcome.REFUSED
    assert not held.pop_dropped()
    fill(held, OTHER, 20)
    assert [len(held.of(who.id)) for who in (ONE, OTHER, newcomer)] == [2, 20, 2]


def test_evicted_facts_of_a_long_lived_peer_move_to_overflow(monkeypatch: pytest.MonkeyPatch) -> None:
    """Fake owners push its facts out of the view hash, but the node keeps them until their owner removes them."""
    monkeypatch.setattr(facts_module, "FACTS_TOTAL_MAX", 6)
    held = Facts(ViewHash(), OTHER.id)
    for number in range(6):
        held.merge(sign_fact(ONE, b"%d" % number, 10 + number, b"v"), lambda id: 1_000.0 * (id == ONE.id))
    for number in range(20, 26):
        held.merge(sign_fact(author(number), b"x", 1, b"v"), lambda id: 1_000.0 * (id == ONE.id))
    assert len(held.of(ONE.id)) < 6
    assert not [fact for fact in held.pop_dropped() if fact.owner == ONE.id]
    assert all(held.get(ONE.id, b"%d" % number) for number in range(6))
    assert held.merge(sign_fact(ONE, b"0", 10, b"v"), lambda id: 1_000.0 * (id == ONE.id)) is FactOutcome.KNOWN
    assert held.merge(sign_fact(ONE, b"0", 9, b"old"), lambda id: 1_000.0 * (id == ONE.id)) is FactOutcome.STALE
    assert held.merge(sign_fact(ONE, b"0", 50, b""), lambda id: 1_000.0 * (id == ONE.id)) is FactOutcome.NEWS
    assert held.merge(sign_fact(ONE, b"0", 10, b"v"), lambda id: 1_000.0 * (id == ONE.id)) is FactOutcome.STALE
    held.merge(sign_watermark(ONE, 100), lambda id: 1_000.0 * (id == ONE.id))
    assert sorted(fact.key for fact in held.pop_dropped() if fact.owner == ONE.id) == [b"%d" % n for n in range(1, 6)]


def test_a_value_does_not_come_back_after_its_tombstone_was_evicted(monkeypatch):
    monkeypatch.setattr(facts_module, "TOMBSTONES_TOTAL_MAX", 4)
    held = Facts(ViewHash(), OTHER.id)
    held.merge(sign_fact(ONE, b"kept", 1, b"v"))
    for number in range(5):
        held.merge(sign_fact(ONE, b"%d" % number, 20 + number, b""))
    assert set(held.of(ONE.id)) == {b"kept"}
    assert held.merge(sign_fact(ONE, b"0", 10, b"deleted")) is FactOutcome.REFUSED
    assert held.merge(sign_fact(ONE, b"missed", 2, b"v"), is_from_owner=True) is FactOutcome.NEWS
    assert held.merge(sign_fact(ONE, b"0", 30, b"registered again")) is FactOutcome.NEWS
    assert not held.is_full
