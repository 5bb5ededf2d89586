"""Who owns a key: laws of the hashing, and the ring over a cluster."""

from collections import Counter
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal import Status
from shoal.embedding.member import Member
from shoal.embedding.ring import Ring, RingChange, owners

KEYS = [f"key {number}" for number in range(2_000)]


def member(number: int, status: Status = Status.ALIVE, **tags: str) -> Member:
    """Return a member."""
    return Member(f"{number:026}", f"n{number}", "", status, tags, 7, 7, "", "", 0.0, False)


class FakeCluster:
    """Has some members."""

    def __init__(self, *members: Member) -> None:
        self.held = list(members)

    def members(self) -> list[Member]:
        """Return them."""
        return self.held


def ring_of(*members: Member, **settings: Any) -> Ring[Any]:
    """Return a ring over some members."""
    return Ring(FakeCluster(*members), **settings)


@given(st.lists(st.integers(0, 60), min_size=2, max_size=12, unique=True), st.data())
def test_only_keys_of_who_left_move(numbers: list[int], data: st.DataObject) -> None:
    """When a member goes, its keys go to who followed it, and no other key moves; the order of the list is nothing."""
    members = [member(number) for number in numbers]
    gone = data.draw(st.sampled_from(members))
    left = [one for one in members if one is not gone]
    for key in KEYS[:50]:
        first, second = owners(key, members, 2)
        assert owners(key, left, 1) == [second if first is gone else first]
        assert owners(key, members[::-1], 2) == [first, second]


def test_members_share_the_keys_by_weight() -> None:
    """Each of five gets a fifth of the keys, give or take; one of weight 3 gets three times as many."""
    equal = Counter(ring_of(*map(member, range(5))).owner(key).name for key in KEYS)
    assert all(330 < count < 470 for count in equal.values())
    weighted = ring_of(member(0, weight="3"), member(1), member(2, weight="heavy"), weight_tag="weight")
    shares = Counter(weighted.owner(key).name for key in KEYS)
    assert 1_100 < shares["n0"] < 1_300


def test_owner_is_the_same_on_every_python() -> None:
    """These owners are part of the interface: processes of two versions agree."""
    ring = ring_of(*map(member, range(5)))
    assert [ring.owner(key).name for key in ("a", b"a", "user:42", "\N{SNOWMAN}", "")] == ["n3", "n3", "n2", "n1", "n0"]


def test_ring_has_the_live_members_with_its_tags() -> None:
    """A suspect keeps its keys, a failed member has none; who lacks a tag is not on the ring."""
    web = member(1, Status.SUSPECT, role="web")
    ring = ring_of(web, member(2, Status.FAILED, role="web"), member(3), tags={"role": "web"})
    assert ring.members() == (web,)
    assert ring.fence("x") == (web.id, 7)
    with pytest.raises(LookupError, match="role=cache"):
        ring_of(web, tags={"role": "cache"}).owner("x")
    with pytest.raises(LookupError, match="no member is alive"):
        ring_of().owner("x")


def test_key_moves_with_the_process_of_its_owner() -> None:
    """A member whose process was replaced does not hold what it held: its keys move to itself."""
    old = member(1)
    new = replace(old, begun=8)
    change = RingChange((old, member(2)), (new, member(2)), lambda _: 1)
    moved = change.moved(KEYS)
    assert moved
    assert set(moved.values()) == {(old, new)}
    assert RingChange((), (old,), lambda _: 1).moved(["x"]) == {"x": (None, old)}
