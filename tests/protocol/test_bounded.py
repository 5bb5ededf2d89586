"""Eviction and backoff."""

import pytest

from shoal.protocol.bounded import back_off, put_bounded


@pytest.mark.parametrize(("refresh", "kept"), [(False, {"b": 1, "c": 3}), (True, {"a": 2, "c": 3})])
def test_the_oldest_entry_is_evicted(refresh, kept):
    entries = {}
    for value, key in enumerate("abac"):
        put_bounded(entries, key, value, 2, refresh=refresh)
    assert entries == kept


def test_a_delay_doubles_up_to_its_limit():
    assert [back_off(0.5, 3, count) for count in (0, 1, 2, 3, 10_000)] == [0.5, 1, 2, 3, 3]
