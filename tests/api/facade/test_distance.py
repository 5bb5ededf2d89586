"""Distances between coordinates, computed as by Serf."""

from math import inf

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from shoal.api.facade.catalog import Coordinate
from shoal.api.facade.distance import distance_s


def place(x: float, height: float = 0.0, adjustment: float = 0.0) -> Coordinate:
    """Return a coordinate on a line."""
    return ((x, *(0.0,) * 7), 1.5, adjustment, height)


_floats = st.floats(-10, 10)
_places = st.builds(place, _floats, st.floats(0, 10), _floats)


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        (place(0), place(3), 3.0),
        (place(0, height=1), place(3, height=2), 6.0),
        (place(0, adjustment=0.5), place(3, adjustment=-1), 2.5),
        (place(0, adjustment=-2), place(3, adjustment=-2), 3.0),
        (place(1), place(1), 0.0),
        (((0.0, 0.0), 1.5, 0.0, 0.0), ((3.0, 4.0), 1.5, 0.0, 0.0), 5.0),
        (((0.0,), 1.5, 0.0, 0.0), place(1), inf),
    ],
)
def test_distance(one: Coordinate, other: Coordinate, expected: float) -> None:
    """A distance is that of the vectors plus both heights, adjusted unless that would be negative."""
    assert distance_s(one, other) == pytest.approx(expected)


@given(_places, _places)
@example(place(0, height=0.1), place(0.2, height=0.3, adjustment=-0.6))  # one order of the sum is 0.6, another more
def test_distance_is_symmetric_and_not_negative(one: Coordinate, other: Coordinate) -> None:
    """A distance is the same in both directions, and never negative."""
    assert distance_s(one, other) == pytest.approx(distance_s(other, one))
    assert distance_s(one, other) >= 0
