"""Durations in Go's syntax."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.catalog.duration import SECOND, format_duration, parse_duration, parse_seconds


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("300ms", 300_000_000),
        ("1.5h", 5_400 * SECOND),
        ("1h30m", 5_400 * SECOND),
        (".5s", SECOND // 2),
        ("5.s", 5 * SECOND),
        ("+5s", 5 * SECOND),
        ("-1s", -SECOND),
        ("0", 0),
        ("-0", 0),
        ("120000ms", 120 * SECOND),
        ("1us1\u00b5s1\u03bcs", 3_000),
        ("7ns", 7),
        ("1m1m", 120 * SECOND),
    ],
)
def test_valid_durations_parse_as_in_go(text: str, expected: int) -> None:
    assert parse_duration(text) == expected


@pytest.mark.parametrize(
    "text",
    ["", "+", "15", "1h 5m", "s", ".s", "1d", "1S", "--1s", "1e3s", "5s ", "9" * 30 + "h", "9999999h", "\u0665s"],
)
def test_durations_that_go_rejects_raise_value_error(text: str) -> None:
    with pytest.raises(ValueError, match="duration"):
        parse_duration(text)


@given(st.integers(0, 2_000_000), st.sampled_from([("ms", 10**6), ("s", 10**9), ("m", 60 * 10**9)]))
def test_whole_multiples_of_a_unit_parse_exactly(count: int, unit: tuple[str, int]) -> None:
    assert parse_duration(f"{count}{unit[0]}") == count * unit[1]


@given(st.text(max_size=20))
def test_arbitrary_text_parses_or_raises_value_error(text: str) -> None:
    try:
        assert isinstance(parse_duration(text), int)
    except ValueError:
        pass


@pytest.mark.parametrize(
    "text", ["0s", "7ns", "1.5\u00b5s", "500ms", "10s", "1.5s", "1m30s", "1h0m0s", "-2m0s", "2562047h47m16.854775807s"]
)
def test_duration_is_formatted_as_in_go(text: str) -> None:
    assert format_duration(parse_duration(text)) == text


@pytest.mark.parametrize(
    ("text", "seconds"), [("90", 90), ("1.5", 1.5), ("12h1.5d", 172_800), (".5s", 0.5), ("500us", 0.0005), ("-1m", -60)]
)
def test_own_syntax_adds_days_and_plain_seconds(text, seconds):
    assert parse_seconds(text) == seconds


@pytest.mark.parametrize("text", ["", "1m30", "1w", "1e3", "inf", "1..5s", "9" * 40])
def test_own_syntax_rejects_the_rest(text):
    with pytest.raises(ValueError, match="such as 300ms"):
        parse_seconds(text)
