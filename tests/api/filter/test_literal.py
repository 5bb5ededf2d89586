"""Literals, parsed as by Go."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.filter.literal import INT_MAX, INT_MIN, parse_integer, unquote


@given(st.integers(INT_MIN, INT_MAX))
def test_integer_is_parsed_in_every_base(number: int) -> None:
    sign, size = "-" if number < 0 else "", abs(number)
    for text in (f"{size}", f"0x{size:x}", f"0X{size:X}", f"0b{size:b}", f"0o{size:o}", f"0{size:o}", f"0x_{size:x}"):
        assert parse_integer(sign + text) == number
    assert parse_integer(f"{sign}{size:_}") == number


@pytest.mark.parametrize(
    "text", ["", "-", "1_", "_1", "1__0", "08", "0x", "0b2", "1.0", "1e3", " 1", "1 ", "\u0661", "0o", "--1"]
)
def test_invalid_integer_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"^invalid syntax$"):
        parse_integer(text)


@pytest.mark.parametrize("number", [INT_MAX + 1, INT_MIN - 1, 10**300])
def test_integer_beyond_64_bits_is_out_of_range(number: int) -> None:
    with pytest.raises(ValueError, match=r"^value out of range$"):
        parse_integer(str(number))


@pytest.mark.parametrize(
    ("literal", "text"),
    [
        ('""', ""),
        ('"a b"', "a b"),
        (r'"\a\b\f\n\r\t\v\\"', "\a\b\f\n\r\t\v\\"),
        (r'"\x41\101\u0041\U00000041"', "AAAA"),
        (r'"\xc3\xa9\u00e9"', "\u00e9\u00e9"),
        (r'"\ud800"', "\ufffd"),
        (r'"\u00410"', "A0"),
        (r'"\xff"', "\udcff"),
        ("`a\\nb\n\r`", "a\\nb\n"),
    ],
)
def test_text_is_unquoted(literal: str, text: str) -> None:
    """Double quotes allow escapes, backquotes do not; bytes that are not UTF-8 equal nothing."""
    assert unquote(literal) == text


@pytest.mark.parametrize(
    "literal", [r'"\q"', r'"\'"', r'"\x4"', r'"\u12"', r'"\400"', r'"\8"', r'"\U00110000"', '"\n"', '"\\"']
)
def test_invalid_string_literal_is_rejected(literal: str) -> None:
    """An unknown or incomplete escape, and a line break between double quotes, are rejected."""
    with pytest.raises(ValueError, match=r"^invalid syntax$"):
        unquote(literal)
