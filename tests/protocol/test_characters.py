"""Letters on the wire: a fixed list, independent of the Unicode tables of a Python version."""

from itertools import pairwise

import pytest

from shoal.protocol.characters import REFUSED, find_refused, fold_name
from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import expect_text


@pytest.mark.parametrize(
    "letter",
    ["\U0001fae8", "\u0378", "\ue000", "\xa0", "\u2003", "\u3000", "\ufffd", "\U000e0100", "R\xe4ck \U0001f41f"],
    ids=["of 2022", "unassigned", "private", "no-break", "em", "ideographic", "replacement", "variant", "fish"],
)
def test_text_accepts_characters_unknown_to_a_python(letter: str) -> None:
    """A character that one Python version prints and another does not is accepted by both."""
    assert expect_text(letter, "a tag", 9) == letter


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("a\nb", r"a tag must not contain U\+000A \(control character\)"),
        ("a\u202eb\n", r"U\+202E \(bidirectional control character\)"),
        ("\U0010ffff", r"U\+10FFFF \(noncharacter\)"),
        ("\U000e0041", r"U\+E0041 \(tag character\)"),
    ],
)
def test_text_error_names_the_refused_character(text: str, sentence: str) -> None:
    """The error names the first refused character by its code point and meaning."""
    with pytest.raises(MalformedMessage, match=sentence):
        expect_text(text, "a tag", 9)


def test_forbidden_ranges_are_sorted_and_disjoint() -> None:
    """The table of refused characters is sorted without overlaps, and both ends of each range are refused."""
    for one, following in pairwise(sorted(REFUSED)):
        assert one.first <= one.last < following.first
    assert all(find_refused(chr(code)) for one in REFUSED for code in (one.first, one.last))


def test_name_is_folded_in_a_to_z_only() -> None:
    """Only A to Z are folded: the case of other characters depends on the version of the Unicode tables."""
    assert fold_name("Db-1.EXAMPLE") == "db-1.example"
    assert fold_name("R\xc4CK \u212a \u0130 \u03a3") == "r\xc4ck \u212a \u0130 \u03a3"
