"""Distances between coordinates, computed as by Serf."""

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from shoal.api.facade import Coordinate


def place(x: float, height: float = 0.0, adjustment: float = 0.0) -> Coordinate:
    """Return a coordinate on a line."""
    return Coordinate((x, *(0.0,) * 7), 1.5, adjustment, height)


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
    ],
)
def test_distance_formula(one: Coordinate, other: Coordinate, expected: float) -> None:
    """A distance is that of the vectors plus both heights, adjusted unless that would be negative."""
    assert one.distance_s(other) == pytest.approx(expected)


@given(_places, _places)
@example(place(0, height=0.1), place(0.2, height=0.3, adjustment=-0.6))  # one order of the sum is 0.6, another more
def test_distance_is_symmetric_and_not_negative(one: Coordinate, other: Coordinate) -> None:
    assert one.distance_s(other) == pytest.approx(other.distance_s(one))
    assert one.distance_s(other) >= 0
