"""Escaping turns any text into one unambiguous printable line, and preserves the meaning of JSON."""

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.escape import escape, escape_json, fit, fit_bytes, quote, truncate

ANY_TEXT = st.text(st.characters(exclude_categories=()))
"""Lone surrogates included."""
SPITEFUL = st.text(st.sampled_from("\\nrtxuU0\"' =a\n\r\t\x1b\x7f\x85\x9b\u2028\u202e\u2066\ud800\U000e0001"))

ESCAPE = re.compile(r"\\(?:x([0-9a-f]{2})|u([0-9a-f]{4})|U([0-9a-f]{8})|([nrt\\]))")
SHORT = {"n": "\n", "r": "\r", "t": "\t", "\\": "\\"}


def unescape(text: str) -> str:
    """Return the text from which `escape` made this one."""

    def read(found: re.Match[str]) -> str:
        return SHORT[found[4]] if found[4] else chr(int(found[1] or found[2] or found[3], 16))

    return ESCAPE.sub(read, text)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("", ""),
        ("web 1, Räck 🐟 「x」", "web 1, Räck 🐟 「x」"),
        ("a\nb\r\t\0", r"a\nb\r\t\x00"),
        ("\x1b[2J\x07\x7f", r"\x1b[2J\x07\x7f"),
        ("\x85\x9b31m", r"\x85\x9b31m"),
        ("\u2028\u2029", r"\u2028\u2029"),
        ("\u202a\u202e\u2066\u2069\u200e\u061c", r"\u202a\u202e\u2066\u2069\u200e\u061c"),
        ("\ud800x\udfff", r"\ud800x\udfff"),
        ("\xa0\u3000\xad\ufeff\u200b", r"\xa0\u3000\xad\ufeff\u200b"),
        ("\U000e0041\U0010ffff", r"\U000e0041\U0010ffff"),
        ("C:\\new", r"C:\\new"),
        (r"\n", r"\\n"),
    ],
)
def test_escape_examples(text: str, shown: str) -> None:
    """Control, direction and invisible characters are escaped, a backslash is doubled, and other characters stay."""
    assert escape(text) == shown


@pytest.mark.slow
@given(ANY_TEXT | SPITEFUL)
def test_escaped_text_is_printable_and_reversible(text: str) -> None:
    shown = escape(text)
    assert shown.isprintable()
    assert len(shown.encode().splitlines()) <= 1
    assert unescape(shown) == text


@pytest.mark.parametrize(
    ("text", "shown"),
    [("n1", "n1"), ("", '""'), ("a b", '"a b"'), ('"', r'"\""'), ("\n", r"\n"), ("a=b", "a=b"), ("a \\", r'"a \\"'),
     ("x event=y", '"x event=y"'), ("Räck 3", '"Räck 3"')],
)  # fmt: skip
def test_text_is_quoted_if_empty_or_containing_spaces_or_quotes(text: str, shown: str) -> None:
    assert quote(text) == shown


@pytest.mark.slow
@given(st.lists(ANY_TEXT | SPITEFUL, max_size=4))
def test_quoted_values_are_read_back_separately(texts: list[str]) -> None:
    """Quoted values that stand with their keys in one line are read back separately."""
    line = "".join(f" key={quote(text)}" for text in texts)
    assert line.isprintable()
    assert _read(line) == texts


@pytest.mark.slow
@given(
    st.recursive(ANY_TEXT | SPITEFUL | st.integers(), lambda inner: st.lists(inner) | st.dictionaries(ANY_TEXT, inner))
)
def test_escaped_json_means_the_same_and_is_printable(value: object) -> None:
    """Escaped JSON is printable and has the same value, on one line and indented."""
    for indent in (None, 2):
        shown = escape_json(json.dumps(value, ensure_ascii=False, indent=indent))
        assert shown.replace("\n", "").isprintable()
        assert shown.encode()
        assert _joined(json.loads(shown)) == _joined(value)


def _joined(value: object) -> object:
    """Join two surrogates side by side to one character, as every reader of JSON does."""
    return json.loads(json.dumps(value))


def _read(line: str) -> list[str]:
    """Read the values of a line: each ends at a blank, or at a quote without a backslash before it."""
    texts = []
    while line:
        line = line.removeprefix(" key=")
        if not line.startswith('"'):
            value, _, rest = line.partition(" ")
            texts.append(unescape(value))
            line = f" {rest}" if rest else ""
            continue
        end = 1
        while line[end] != '"':
            end += 2 if line[end] == "\\" else 1
        texts.append(unescape(line[1:end].replace('\\"', '"')))
        line = line[end + 1 :]
    return texts


@pytest.mark.parametrize("shorten", [truncate, fit, fit_bytes])
def test_no_word_of_a_reason_is_cut(shorten):
    reason = "the peer does not have this node's cluster key, which was retired or belongs to another cluster"
    for length_max in range(6, len(reason)):
        shown = shorten(reason, length_max)
        kept = shown.removesuffix("...").split()
        assert kept == reason.split()[: len(kept)]
        assert kept
        assert shown.endswith("...")
        assert len(shown) <= length_max + (3 if shorten is truncate else 0)
    assert shorten(reason, len(reason)) == reason


def test_a_long_run_without_spaces_is_cut_instead_of_dropped():
    assert truncate("got " + "x" * 200, 100) == "got " + "x" * 96 + "..."
