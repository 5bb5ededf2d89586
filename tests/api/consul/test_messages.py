"""Quoted request input and log text are escaped into one printable line."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.catalog.text import QUOTED_LENGTH_MAX, quote
from shoal.protocol.escape import escape


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("x", '"x"'),
        ('a"b\\', r'"a\"b\\"'),
        ("a\nb\x1b[2J", r'"a\nb\x1b[2J"'),
        ("é\u202e", r'"é\u202e"'),
        ("y" * QUOTED_LENGTH_MAX + "z", f'"{"y" * QUOTED_LENGTH_MAX}..."'),
    ],
)
def test_quote_matches_go(text: str, shown: str) -> None:
    """A quoted text is in double quotes, escaped as by Go's %q, and cut."""
    assert quote(text) == shown


@pytest.mark.slow
@given(st.text(st.characters(exclude_categories=())))
def test_one_line_is_printable(text: str) -> None:
    assert escape(text).isprintable()
    assert len(escape(text).encode()) >= len(text)
