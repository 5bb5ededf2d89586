"""The order of probes: round robin in random order, so that each member is probed once per round."""

from collections import Counter
from itertools import pairwise
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.detector.probe_ring import ProbeRing
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.shared_view import build_view
from tests.protocol.wire.sample import author

IDS = [author(index).id for index in range(1, 21)]
CENSUSES = [build_view([author(index).record() for index in range(1, 1 + size)], Settings.lan()) for size in range(21)]


def ring_of(size: int, counted: int, seed: int = 1) -> ProbeRing:
    """Return a ring of members, the first of them from a shared view."""
    ring = ProbeRing(Random(seed), CENSUSES[counted])
    for id in IDS[counted:size]:
        ring.add(id)
    return ring


def anyone(id: MemberId) -> bool:
    """Accept every member."""
    return True


@given(st.integers(1, 20), st.integers(0, 20), st.integers(0, 1 << 30))
def test_ring_selects_each_member_once_per_round(size: int, counted: int, seed: int) -> None:
    ring = ring_of(size, min(counted, size), seed)
    assert len(ring) == size
    for _ in range(4):
        assert {ring.next(anyone) for _ in range(size)} == set(IDS[:size])


@given(st.integers(2, 20), st.integers(0, 20), st.integers(0, 1 << 30))
def test_gap_between_probes_is_under_two_rounds(size: int, counted: int, seed: int) -> None:
    """A member waits at most 2n - 1 turns: first in one round and last in the next (SWIM, section 4.3)."""
    ring = ring_of(size, min(counted, size), seed)
    turns = [ring.next(anyone) for _ in range(12 * size)]
    places = [place for place, id in enumerate(turns) if id == IDS[0]]
    gaps = [later - sooner for sooner, later in pairwise(places)]
    assert max(gaps) <= 2 * size - 1


@given(st.integers(0, 1 << 30), st.integers(0, 9), st.integers(0, 10))
def test_ring_member_added_within_a_round_skips_nobody(seed: int, after: int, counted: int) -> None:
    """A member that is added within a round changes nothing for those not yet chosen in it."""
    ring = ring_of(10, counted, seed)
    asked = [ring.next(anyone) for _ in range(after)]
    ring.add(IDS[10])
    asked += [id for id in (ring.next(anyone) for _ in range(10 - after)) if id != IDS[10]]
    assert len(asked) == len(set(asked))


@pytest.mark.parametrize("counted", [0, 3, 5])
def test_ring_removes_non_candidates(counted: int) -> None:
    """Members that are not candidates are removed from the ring; an empty ring returns None."""
    ring = ring_of(5, counted)
    assert {ring.next(lambda id: id == IDS[2]) for _ in range(3)} == {IDS[2]}
    assert len(ring) == 1
    assert ring.next(lambda id: False) is None
    assert ring.next(anyone) is None


members = st.sampled_from(IDS)
faults = st.lists(st.tuples(st.sampled_from(["next", "next", "next", "come", "go"]), members), max_size=150)


@pytest.mark.slow
@given(st.integers(0, 20), faults, st.integers(0, 1 << 30))
def test_ring_reaches_a_member_in_time_while_others_come_and_go(
    counted: int, plan: list[tuple[str, MemberId]], seed: int
) -> None:
    """While members join, leave and return, one that stays waits at most 2n - 1 turns, and only members are chosen."""
    stays, own = IDS[0], IDS[1]
    ring = ProbeRing(Random(seed), CENSUSES[counted], without=own)
    there = set(IDS[:counted]) - {own} | {stays}
    if stays not in ring:
        ring.add(stays)
    waited, most = 0, len(there)
    for fault, id in [*plan, *[("next", own)] * 45]:
        if fault == "come" and id != own:
            there.add(id)
            if id not in ring:
                ring.add(id)
        elif fault == "go" and id != stays:
            there.discard(id)
        elif fault == "next":
            asked = ring.next(there.__contains__)
            assert asked in there
            waited = 0 if asked == stays else waited + 1
        most = max(most, len(there))
        assert waited < 2 * most - 1 or waited == 0
        assert there <= {id for id in IDS if id in ring}
        assert len(ring) == sum(id in ring for id in IDS)
    assert len(ring) <= len(there) + sum(id in ring for id in set(IDS) - there)


@pytest.mark.slow
@pytest.mark.parametrize("counted", [0, 2, 3])
def test_ring_orders_are_equally_likely(counted: int) -> None:
    """All six orders of three members are equally likely, in the first round and in later ones."""
    for skipped in (0, 3):
        orders = Counter[tuple[MemberId | None, ...]]()
        for seed in range(6_000):
            ring = ring_of(3, counted, seed)
            turns = [ring.next(anyone) for _ in range(skipped + 3)]
            orders[tuple(turns[skipped:])] += 1
        assert len(orders) == 6
        assert all(880 < count < 1_120 for count in orders.values())  # 1,000 expected, deviation 29


@pytest.mark.slow
def test_member_added_mid_round_gets_a_random_position() -> None:
    """A member that is added within a round may get each remaining turn with the same chance.

    After four of nine turns it has none left in this round with a chance of two in five.
    """
    turns = Counter[int]()
    for seed in range(10_000):
        ring = ring_of(9, 6, seed)
        for _ in range(4):
            ring.next(anyone)
        ring.add(IDS[9])
        asked = [ring.next(anyone) for _ in range(6)]
        turns[asked.index(IDS[9]) if IDS[9] in asked else -1] += 1
    assert turns.keys() <= {-1, 0, 1, 2, 3, 4, 5}
    assert all(880 < turns[turn] < 1_120 for turn in range(5))  # 1,000 expected, deviation 30


def test_ring_copies_only_what_it_used() -> None:
    """A ring copies only what it has used of the shared view, and drops that once most of it is gone."""
    ring = ring_of(20, 20)
    for asked in range(1, 6):
        ring.next(anyone)
        assert len(ring._exchanged) <= asked
    for _ in range(40):
        ring.next(lambda id: id in IDS[:5])
    assert len(ring) == len(ring._own) == 5
    assert not ring._off
