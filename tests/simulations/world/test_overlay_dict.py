"""A copy-on-write dict never modifies its shared base."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.simulations.world.overlay_dict import OverlayDict

keys = st.integers(0, 7)
steps = st.lists(st.tuples(st.sampled_from(["set", "pop"]), keys, st.integers()), max_size=30)


@pytest.mark.slow
@given(st.dictionaries(keys, st.integers()), steps)
def test_overlay_dict_matches_a_plain_dict(base: dict[int, int], plan: list[tuple[str, int, int]]) -> None:
    """It has the content and order of a plain dict; a key of the base moves to the end when it is first written."""
    layered, model, untouched, before = OverlayDict(base), dict(base), set(base), dict(base)
    for fault, key, value in plan:
        if fault == "set":
            if key in untouched:
                del model[key]
            layered[key] = model[key] = value
        else:
            assert layered.pop(key, None) == model.pop(key, None)
        untouched.discard(key)
        assert list(layered.items()) == list(model.items())
        assert list(layered.values()) == list(model.values())
        assert len(layered) == len(model)
        for asked in range(8):
            assert (asked in layered) == (asked in model)
            assert layered.get(asked) == model.get(asked)
            assert layered.get(asked, -1) == model.get(asked, -1)
    assert base == before


@pytest.mark.parametrize("key", ["removed", "absent"])
def test_missing_key_raises_key_error(key: str) -> None:
    layered = OverlayDict({"removed": 1, "held": 2})
    del layered["removed"]
    with pytest.raises(KeyError):
        layered[key]
    with pytest.raises(KeyError):
        del layered[key]
    assert dict(layered) == {"held": 2}
