"""The set of live members, and random samples of it."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim.members.live_set import LiveSet, ring_position
from shoal.protocol.ulid import MemberId
from tests.protocol.wire.sample import author

IDS = [author(index).id for index in range(1, 31)]
people = st.sampled_from(IDS)


def over(base: list[MemberId]) -> LiveSet:
    """Return a set over a shared base."""
    return LiveSet(dict.fromkeys(base), tuple(base), tuple(sorted(base, key=ring_position)))


@pytest.mark.slow
@given(st.lists(people, unique=True), st.lists(people, max_size=60), st.integers(0, 1 << 30))
def test_live_set_matches_a_plain_list(base: list[MemberId], turned: list[MemberId], seed: int) -> None:
    """After any additions and removals the set has the members of a list, each once, and samples only those."""
    live, model = over(base), list(base)
    for id in turned:
        if id in model:
            live.remove(id)
            model.remove(id)
        else:
            live.add(id)
            model.append(id)
        assert sorted(live) == sorted(model)
        assert len(live) == live.count == len(model)
        assert [id in live for id in IDS] == [id in model for id in IDS]
    for count in (1, 3, 40):
        chosen = live.sample(Random(seed), count, frozenset(IDS[:2]))
        assert len(chosen) == len(set(chosen)) == min(count, len(set(model) - set(IDS[:2])))
        assert set(chosen) <= set(model) - set(IDS[:2])


@given(st.lists(people, max_size=60))
def test_removal_swaps_in_the_last_member(turned: list[MemberId]) -> None:
    """Without a base the order depends only on the operations: a removed member is replaced by the last."""
    live, model = over([]), list[MemberId]()
    for id in turned:
        if id in model:
            live.remove(id)
            place, last = model.index(id), model.pop()
            if last != id:
                model[place] = last
        else:
            live.add(id)
            model.append(id)
        assert list(live) == model


def test_live_set_samples_uniformly() -> None:
    """Each member is drawn equally often, from the base or added, and however many of the base are absent."""
    live, rng = over(IDS[:20]), Random(1)
    for id in IDS[:5]:
        live.remove(id)
    for id in IDS[20:]:
        live.add(id)
    drawn = dict.fromkeys(IDS[5:], 0)
    for _ in range(25_000):
        (id,) = live.sample(rng, 1, frozenset())
        drawn[id] += 1
    assert all(850 < count < 1_150 for count in drawn.values())  # 1,000 expected, deviation 31


def test_mostly_absent_base_is_copied() -> None:
    """A base most of which is absent is copied, so that samples need few tries; no member is lost."""
    live = over(IDS[:20])
    for id in IDS[:15]:
        live.remove(id)
    assert sorted(live) == IDS[15:20]
    assert live._ids == ()
    live.add(IDS[0])
    assert sorted(live) == [IDS[0], *IDS[15:20]]
