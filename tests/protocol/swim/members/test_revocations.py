"""The merge of revocations: in whatever order they arrive, every node holds the same, under the same hash."""

from collections import Counter
from hashlib import blake2b
from itertools import permutations
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members import revocations as revocations_module
from shoal.protocol.swim.members.revocations import REVOCATIONS_MAX, Revocations, revocation_rank
from shoal.protocol.swim.members.view_hash import ViewHash
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Topic
from shoal.protocol.wire.statement import Revocation
from tests.protocol.wire.sample import author

ISSUERS = [author(index) for index in range(1, 4)]
SUBJECTS = [author(index) for index in range(10, 16)]
SUBJECT = SUBJECTS[0]

decisions = st.builds(
    lambda issuer, subject, version, revoked, salt: issuer.revoke(subject.id, version, revoked=revoked, salt=salt),
    st.sampled_from(ISSUERS),
    st.sampled_from(SUBJECTS),
    st.integers(1, 4),
    st.booleans(),
    st.sampled_from([b"", b"x", b"y"]),
)
"""Equivocating issuers: several revocations of one version about one id."""
histories = st.lists(decisions, max_size=20)


def store_of(history: list[Revocation]) -> Revocations:
    """Return a store that merged revocations in this order."""
    held = Revocations(ViewHash())
    for decision in history:
        held.merge(decision)
    return held


def root(held: Revocations) -> bytes:
    """Return the digest that a sync compares."""
    return held._shared._hash.digest


def join(one: list[Revocation], other: list[Revocation]) -> list[Revocation]:
    """Return what a node holds that merged its own and another's revocations."""
    return store_of([*one, *other]).listing()


@pytest.mark.slow
@given(histories, st.randoms(use_true_random=False))
def test_revocations_order_does_not_matter(history: list[Revocation], rng: Random) -> None:
    shuffled = history + history[: len(history) // 2]
    rng.shuffle(shuffled)
    assert store_of(shuffled).listing() == store_of(history).listing()
    assert root(store_of(shuffled)) == root(store_of(history))


@pytest.mark.slow
@given(histories, histories)
def test_revocations_merge_is_commutative(one: list[Revocation], other: list[Revocation]) -> None:
    here, there = store_of(one).listing(), store_of(other).listing()
    assert join(here, there) == join(there, here)


@pytest.mark.slow
@given(histories, histories, histories)
def test_revocations_merge_is_associative(
    one: list[Revocation], two: list[Revocation], three: list[Revocation]
) -> None:
    held = [store_of(history).listing() for history in (one, two, three)]
    assert join(join(held[0], held[1]), held[2]) == join(held[0], join(held[1], held[2]))


@pytest.mark.slow
@given(histories)
def test_revocations_merge_is_idempotent(history: list[Revocation]) -> None:
    held = store_of(history)
    before = root(held)
    assert not any(held.merge(decision) for decision in history)
    assert root(held) == before


@pytest.mark.slow
@given(histories, decisions)
def test_revocation_merge_is_monotonic(history: list[Revocation], decision: Revocation) -> None:
    """A merge never lowers the rank of an id's revocation, and returns whether it changed anything."""
    held = store_of(history)
    before, listing = held.get(decision.subject), held.listing()
    news = held.merge(decision)
    after = held.get(decision.subject)
    assert after is not None
    assert before is None or revocation_rank(after) >= revocation_rank(before)
    assert news == (held.listing() != listing)
    assert news == (after is decision)


@pytest.mark.slow
@given(histories, histories)
def test_hashes_match_exactly_when_revocations_match(one: list[Revocation], other: list[Revocation]) -> None:
    here, there = store_of(one), store_of(other)
    assert (root(here) == root(there)) == (here.listing() == there.listing())
    again = store_of(here.listing())
    assert again._shared._hash.encode_buckets() == here._shared._hash.encode_buckets()


def test_revocations_newest_decision_counts() -> None:
    """The newest revocation or reinstatement counts; an older one changes nothing."""
    held = Revocations(ViewHash())
    issuer = ISSUERS[0]
    for version, revoked in ((1, True), (2, False), (3, True)):
        assert held.merge(issuer.revoke(SUBJECT.id, version, revoked=revoked))
        assert held.is_revoked(SUBJECT.id) == revoked
        assert not held.merge(issuer.revoke(SUBJECT.id, version - 1, revoked=not revoked))
        assert held.is_revoked(SUBJECT.id) == revoked


@pytest.mark.parametrize("order", list(permutations((True, False))))
def test_revocation_beats_a_reinstatement_of_the_same_version(order: tuple[bool, ...]) -> None:
    held = store_of([ISSUERS[0].revoke(SUBJECT.id, 5, revoked=revoked) for revoked in order])
    assert held.is_revoked(SUBJECT.id)


def test_revocations_concern_their_subject_only() -> None:
    held = store_of([ISSUERS[0].revoke(SUBJECT.id, 5)])
    assert not held.is_revoked(SUBJECTS[1].id)
    assert held.get(SUBJECTS[1].id) is None
    assert len(held) == 1


def test_revocations_next_version_follows_what_it_replaces() -> None:
    """The next version is the time, or one more than the stored version if that is ahead of the clock."""
    held = store_of([ISSUERS[0].revoke(SUBJECT.id, 1_000)])
    assert held.next_version(SUBJECTS[1].id, 500) == 500
    assert [held.next_version(SUBJECT.id, now) for now in (500, 1_000, 1_001, 2_000)] == [1_001, 1_001, 1_001, 2_000]
    assert held.merge(ISSUERS[1].revoke(SUBJECT.id, held.next_version(SUBJECT.id, 500), revoked=False))
    assert not held.is_revoked(SUBJECT.id)


def test_revocations_are_listed_by_subject_and_bucket() -> None:
    """A sync's summaries have topic, id, version and digest, in order of ids, and can be limited to buckets."""
    held = store_of([ISSUERS[0].revoke(who.id, 7) for who in reversed(SUBJECTS)])
    lines = held.summaries(bytes(range(256)))
    assert [(line.topic, line.id, line.version) for line in lines] == [
        (Topic.REVOCATION, who.id, 7) for who in SUBJECTS
    ]
    assert [line.mark for line in lines] == [
        blake2b(decision.raw, digest_size=16, person=b"shoal-revocation").digest() for decision in held.shared()
    ]
    assert [line.id for line in held.summaries(SUBJECTS[2].id[-1:])] == [SUBJECTS[2].id]
    assert held.summaries(b"") == []


# --- the bounds ---------------------------------------------------------------------------------


@pytest.fixture
def four_shared(monkeypatch: pytest.MonkeyPatch) -> None:
    """Limit the shared store to four revocations."""
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 4)


def fair(history: list[Revocation], bound: int) -> list[Revocation]:
    """Return by definition what the shared store keeps of revocations of different ids.

    One after another is dropped of the issuer that has most: the one of the smallest rank among all such issuers'.
    """
    kept = sorted(history, key=revocation_rank)
    while len(kept) > bound:
        counts = Counter(decision.issuer for decision in kept)
        kept.remove(next(decision for decision in kept if counts[decision.issuer] == max(counts.values())))
    return sorted(kept, key=lambda decision: decision.subject)


once = st.lists(
    st.tuples(st.sampled_from(ISSUERS), st.integers(0, 11), st.integers(1, 4)),
    max_size=12,
    unique_by=lambda row: row[1],
).map(lambda rows: [issuer.revoke(author(20 + subject).id, version) for issuer, subject, version in rows])
"""One revocation of each id."""


@pytest.mark.slow
@given(history=once, rng=st.randoms(use_true_random=False))
@pytest.mark.usefixtures("four_shared")
def test_shared_revocations_are_the_same_on_every_side(history: list[Revocation], rng: Random) -> None:
    """The shared store keeps the same revocations in whatever order and in whatever parts they arrive."""
    expected = fair(history, 4)
    shuffled = list(history)
    rng.shuffle(shuffled)
    cut = rng.randint(0, len(history))
    for order in (history, shuffled, store_of(history[:cut]).shared() + store_of(history[cut:]).shared()):
        held = store_of(order)
        assert held.shared() == expected == held.listing()
        assert root(held) == root(store_of(expected))


@pytest.mark.slow
@given(one=histories, other=histories)
@pytest.mark.usefixtures("four_shared")
def test_shared_revocations_converge_by_syncs(one: list[Revocation], other: list[Revocation]) -> None:
    """Two stores that sync several times hold the same revocations, also where these replace each other."""
    here, there = store_of(one), store_of(other)
    for _ in range(5):
        ours, theirs = here.shared(), there.shared()
        for decision in theirs:
            here.merge(decision)
        for decision in ours:
            there.merge(decision)
    assert here.shared() == there.shared()
    assert len(here.shared()) <= 4


def flood(held: Revocations, issuers: int, each: int) -> None:
    """Merge revocations of invented ids, dated a century ahead."""
    for issuer in range(issuers):
        for number in range(each):
            made_up = MemberId(b"\xee" + issuer.to_bytes(7, "big") + number.to_bytes(8, "big"))
            held.merge(author(100 + issuer).revoke(made_up, 4_000_000_000_000 + number))


@pytest.mark.slow
def test_revocation_flood_evicts_only_its_issuers_entries() -> None:
    honest = [ISSUERS[index % 2].revoke(author(50 + index).id, 10 + index) for index in range(10)]
    held = store_of(honest)
    flood(held, 1, REVOCATIONS_MAX + 100)
    assert all(held.get(decision.subject) is decision for decision in honest)
    assert len(held) == len(held.shared()) == REVOCATIONS_MAX == 4_096
    assert len(held.pop_dropped()) == 110


@pytest.mark.usefixtures("four_shared")
def test_revocation_of_a_former_member_survives_a_flood() -> None:
    """A revocation of a former member stays in force although a flood displaces it from the shared store.

    It can also be restored from disk.
    """
    decision = ISSUERS[0].revoke(SUBJECT.id, 10)
    held = Revocations(ViewHash())
    assert held.merge(decision, 30.0)
    assert held.merge(ISSUERS[0].revoke(SUBJECTS[1].id, 11))
    flood(held, 5, 2)
    assert (held.is_revoked(SUBJECT.id), held.is_revoked(SUBJECTS[1].id)) == (True, False)
    assert decision not in held.shared()
    assert held.pop_dropped().count(SUBJECT.id) == 0
    assert not held.merge(decision)  # no news
    newer = ISSUERS[1].revoke(SUBJECT.id, 12, revoked=False)
    assert held.merge(newer)
    assert held.get(SUBJECT.id) is newer
    again = store_of(held.shared())
    assert again.merge(newer, 30.0)
    assert again.get(SUBJECT.id) is newer


def test_revocations_of_short_lived_members_are_dropped_first(monkeypatch: pytest.MonkeyPatch) -> None:
    """Revocations of former members are dropped in order of how long their subjects were members, the shortest first.

    So an operator that invents members and revokes them displaces those alone.
    """
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 0)
    monkeypatch.setattr(revocations_module, "FORMER_MEMBERS_MAX", 2)
    held = Revocations(ViewHash())
    for who, member_s in zip(SUBJECTS, (900.0, 1.0, 2.0, 600.0, 3.0), strict=False):
        held.merge(ISSUERS[0].revoke(who.id, 5), member_s)
    assert [decision.subject for decision in held.listing()] == [SUBJECTS[0].id, SUBJECTS[3].id]
    assert sorted(held.pop_dropped()) == [SUBJECTS[1].id, SUBJECTS[2].id, SUBJECTS[4].id]


def test_discarded_revocation_is_not_reported_as_new(monkeypatch: pytest.MonkeyPatch) -> None:
    """A revocation that is not kept is not new, and its subject is returned to be deleted from disk."""
    monkeypatch.setattr(revocations_module, "REVOCATIONS_MAX", 1)
    held = store_of([ISSUERS[0].revoke(SUBJECT.id, 5)])
    assert not held.merge(ISSUERS[0].revoke(SUBJECTS[1].id, 4))
    assert held.get(SUBJECTS[1].id) is None
    assert held.pop_dropped() == [SUBJECTS[1].id]
