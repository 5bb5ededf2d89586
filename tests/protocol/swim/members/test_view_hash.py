"""The view hash: equal lists have equal digests, a difference shows in its bucket, and no changes cancel out."""

from hashlib import blake2b
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.view_hash import NO_FINGERPRINT, ViewHash, entry_fingerprint
from shoal.protocol.ulid import MemberId
from tests.protocol.wire.sample import author

sixteen = st.binary(min_size=16, max_size=16)
marks = st.dictionaries(sixteen.map(MemberId), sixteen, max_size=30)
A, B, C = author(1), author(2), author(3)


def hash_of(view: dict[MemberId, bytes]) -> ViewHash:
    """Return the hash of a view from scratch."""
    view_hash = ViewHash()
    for id, mark in view.items():
        view_hash.replace(id, NO_FINGERPRINT, mark)
    return view_hash


@pytest.mark.slow
@given(marks, st.randoms())
def test_view_hash_does_not_depend_on_order(view: dict[MemberId, bytes], rng: Random) -> None:
    items = list(view.items())
    rng.shuffle(items)
    one, other = hash_of(view), hash_of(dict(items))
    assert one.digest == other.digest
    assert one.encode_buckets() == other.encode_buckets()


@pytest.mark.slow
@given(marks, marks, st.booleans())
def test_incremental_view_hash_matches_a_rebuild(
    before: dict[MemberId, bytes], after: dict[MemberId, bytes], is_asked: bool
) -> None:
    """A hash that is updated by each change equals one from scratch, also if its digest is read in between."""
    view_hash = hash_of(before)
    for id in before.keys() | after.keys():
        view_hash.replace(id, before.get(id, NO_FINGERPRINT), after.get(id, NO_FINGERPRINT))
        if is_asked:
            assert len(view_hash.digest) == 16
    assert view_hash.digest == hash_of(after).digest
    assert view_hash.hint == int.from_bytes(view_hash.digest[:8], "big")
    assert view_hash.encode_buckets() == hash_of(after).encode_buckets()


@pytest.mark.slow
@given(marks, marks)
def test_view_hash_leaves_its_shared_base_unchanged(shared: dict[MemberId, bytes], more: dict[MemberId, bytes]) -> None:
    base = hash_of(shared).share()
    one, other = ViewHash(base), ViewHash(base)
    for id, mark in more.items():
        one.replace(id, shared.get(id, NO_FINGERPRINT), mark)
    assert one.digest == hash_of(shared | more).digest
    assert other.digest == hash_of(shared).digest


@pytest.mark.slow
@given(marks, marks)
def test_view_hash_finds_exactly_the_buckets_that_differ(
    one: dict[MemberId, bytes], other: dict[MemberId, bytes]
) -> None:
    for view in (one, other):  # as real marks are: those of two ids are never equal
        view.update({id: blake2b(id + mark, digest_size=16).digest() for id, mark in view.items()})
    expected = {id[-1] for id in one.keys() | other.keys() if one.get(id) != other.get(id)}
    found = hash_of(one).differing_buckets(hash_of(other).encode_buckets())
    assert set(found) == expected
    assert len(found) == len(set(found))


def test_view_hash_changes_do_not_cancel_out() -> None:
    """Entries chosen to cancel out, bit by bit or as numbers, change the digest: owners of facts can choose them."""
    empty, id = ViewHash().digest, MemberId(bytes(16))
    half = (1 << 127).to_bytes(16, "big")
    for pair in ((half, half), (b"\x00" * 15 + b"\x01", b"\xff" * 16)):
        view = ViewHash()
        for mark in pair:
            view.replace(id, NO_FINGERPRINT, mark)
        assert view.digest != empty


def test_fingerprint_covers_exactly_the_replicated_state() -> None:
    """A member's digest differs by incarnation, record, accused and left, but not by who accused it, or how many."""
    entries = [
        MemberState(A.record(1)),
        MemberState(A.record(2)),
        MemberState(A.record(1, start=2)),
        MemberState(A.record(1), (B.accuse(A.id),)),
        MemberState(A.record(1), (), B.evict(A.id)),
        MemberState(A.record(1), (B.accuse(A.id),), B.evict(A.id)),
        MemberState(A.record(1, has_left=True)),
    ]
    assert len({entry_fingerprint(entry) for entry in entries}) == len(entries)
    assert entry_fingerprint(MemberState(A.record(1), (B.accuse(A.id),))) == entry_fingerprint(
        MemberState(A.record(1), (C.accuse(A.id), B.accuse(A.id)))
    )
