"""Line wrapping never splits a word or a command."""

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.cli.output import fold, print_text

WORDS = st.lists(st.text("abc", min_size=1, max_size=30), min_size=1, max_size=30)


def test_text_wraps_at_spaces_but_not_inside_commands() -> None:
    sentence = "wrote cluster.key: give it to each node with `shoal agent --key-file cluster.key`, and to nobody else"
    assert fold(sentence, 80) == [
        "wrote cluster.key: give it to each node with",
        "  `shoal agent --key-file cluster.key`, and to nobody else",
    ]
    assert fold("start both with the same key file (`shoal agent --key-file FILE`)", 50) == [
        "start both with the same key file",
        "  (`shoal agent --key-file FILE`)",
    ]


def test_wrapped_text_keeps_its_columns() -> None:
    assert fold("  Note    one two three", 16, 8) == ["  Note    one", "          two", "          three"]


def test_color_codes_do_not_count_toward_the_width() -> None:
    coloured = f"n1 is {click.style('failed', fg='red')} here"
    assert fold(coloured, 17) == [coloured]
    assert fold(f"{coloured} now", 17) == [coloured, "  now"]


@pytest.mark.slow
@given(WORDS, st.integers(32, 120))
def test_wrapped_text_fits_and_keeps_every_word(arguments: list[str], width: int) -> None:
    lines = fold(" ".join(arguments), width)
    assert " ".join(lines).split() == arguments
    assert max(map(len, lines)) <= width


def test_piped_text_is_not_wrapped(capsys: pytest.CaptureFixture[str]) -> None:
    print_text("word " * 60)
    assert capsys.readouterr().out.count("\n") == 1
