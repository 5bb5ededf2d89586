"""Identifiers as bytes, and as text of 26 characters."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.ulid import TIME_MS_MAX, compose_ulid, format_ulid, parse_ulid, ulid_time_ms


@given(st.binary(min_size=16, max_size=16))
def test_ulid_text_round_trips_in_either_case(raw: bytes) -> None:
    assert parse_ulid(format_ulid(raw)) == raw
    assert parse_ulid(format_ulid(raw).lower()) == raw


@given(st.binary(min_size=16, max_size=16), st.binary(min_size=16, max_size=16))
def test_ulid_text_sorts_as_the_bytes(one: bytes, other: bytes) -> None:
    """Texts sort in the order of their bytes, which is that of age."""
    assert (one < other) == (format_ulid(one) < format_ulid(other))


def test_ulid_specification_example_has_the_right_time() -> None:
    raw = parse_ulid("01ARZ3NDEKTSV4RRFFQ69G5FAV")
    assert ulid_time_ms(raw) == 1_469_922_850_259
    assert format_ulid(raw) == "01ARZ3NDEKTSV4RRFFQ69G5FAV"


@pytest.mark.parametrize(
    "text", ["", "0" * 25, "0" * 27, "8" + "0" * 25, "U" * 26, "0" * 25 + "I", "0" * 25 + "é", "0" * 25 + "\u0660"]
)
def test_invalid_ulid_is_rejected(text: str) -> None:
    """A text of another length or alphabet, or beyond 128 bits, raises ValueError."""
    with pytest.raises(ValueError, match="ID"):
        parse_ulid(text)


def test_ulid_is_composed_of_time_and_tail() -> None:
    """An id has room for the largest time; a larger one, or a tail of another size, is refused."""
    assert ulid_time_ms(compose_ulid(TIME_MS_MAX, bytes(10))) == TIME_MS_MAX
    with pytest.raises(OverflowError):
        compose_ulid(TIME_MS_MAX + 1, bytes(10))
    with pytest.raises(ValueError, match="tail"):
        compose_ulid(0, bytes(9))
