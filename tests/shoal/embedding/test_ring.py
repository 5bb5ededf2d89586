"""Key ownership: properties of the hash, and the ring over a cluster."""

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


@pytest.mark.slow
@given(st.lists(st.integers(0, 60), min_size=2, max_size=12, unique=True), st.data())
def test_only_the_keys_of_a_removed_member_move(numbers: list[int], data: st.DataObject) -> None:
    """Each goes to its next owner, regardless of the order of the member list."""
    members = [member(number) for number in numbers]
    gone = data.draw(st.sampled_from(members))
    left = [one for one in members if one is not gone]
    for key in KEYS[:50]:
        first, second = owners(key, members, 2)
        assert owners(key, left, 1) == [second if first is gone else first]
        assert owners(key, members[::-1], 2) == [first, second]


@pytest.mark.slow
def test_keys_are_distributed_by_weight() -> None:
    equal = Counter(ring_of(*map(member, range(5))).owner(key).name for key in KEYS)
    assert all(330 < count < 470 for count in equal.values())
    weighted = ring_of(member(0, weight="3"), member(1), member(2, weight="heavy"), weight_tag="weight")
    shares = Counter(weighted.owner(key).name for key in KEYS)
    assert 1_100 < shares["n0"] < 1_300


def test_owners_are_stable_across_versions() -> None:
    """Processes that run different versions must agree on them."""
    ring = ring_of(*map(member, range(5)))
    assert [ring.owner(key).name for key in ("a", b"a", "user:42", "\N{SNOWMAN}", "")] == ["n3", "n3", "n2", "n1", "n0"]


def test_ring_contains_alive_and_suspect_members_with_matching_tags() -> None:
    web = member(1, Status.SUSPECT, role="web")
    ring = ring_of(web, member(2, Status.FAILED, role="web"), member(3), tags={"role": "web"})
    assert ring.members() == (web,)
    assert ring.fence("x") == (web.id, 7)
    with pytest.raises(LookupError, match="role=cache"):
        ring_of(web, tags={"role": "cache"}).owner("x")
    with pytest.raises(LookupError, match="no member is alive"):
        ring_of().owner("x")


@pytest.mark.slow
def test_keys_of_a_restarted_member_count_as_moved() -> None:
    """The new process has lost the data of the old one."""
    old = member(1)
    new = replace(old, begun=8)
    change = RingChange((old, member(2)), (new, member(2)), lambda _: 1)
    moved = change.moved(KEYS)
    assert moved
    assert set(moved.values()) == {(old, new)}
    assert RingChange((), (old,), lambda _: 1).moved(["x"]) == {"x": (None, old)}


@pytest.mark.parametrize("tags", [{"dc": "dc2"}, {"region": "eu"}])
def test_datacenter_and_region_count_as_tags(tags) -> None:
    remote = replace(member(2), datacenter="dc2", region="eu")
    assert ring_of(member(1), remote, tags=tags).members() == (remote,)
