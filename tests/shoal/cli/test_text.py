"""Sentences at any width: words and commands stay on one line."""

import click
import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.cli.output import fold, print_text

WORDS = st.lists(st.text("abc", min_size=1, max_size=30), min_size=1, max_size=30)


def test_text_breaks_at_a_blank_and_keeps_a_command_whole() -> None:
    """A line breaks at blanks, never inside a command in backticks, and later lines are indented."""
    sentence = "wrote cluster.key: give it to each node with `shoal agent --key-file cluster.key`, and to nobody else"
    assert fold(sentence, 80) == [
        "wrote cluster.key: give it to each node with",
        "  `shoal agent --key-file cluster.key`, and to nobody else",
    ]
    assert fold("start both with the same key file (`shoal agent --key-file FILE`)", 50) == [
        "start both with the same key file",
        "  (`shoal agent --key-file FILE`)",
    ]


def test_text_keeps_its_columns() -> None:
    """Text in two columns keeps them on the lines below."""
    assert fold("  Note    one two three", 16, 8) == ["  Note    one", "          two", "          three"]


def test_text_counts_no_colour() -> None:
    """Colours do not count towards the width."""
    coloured = f"n1 is {click.style('failed', fg='red')} here"
    assert fold(coloured, 17) == [coloured]
    assert fold(f"{coloured} now", 17) == [coloured, "  now"]


@given(WORDS, st.integers(32, 120))
def test_text_loses_nothing_and_fits(arguments: list[str], width: int) -> None:
    """Each line fits the terminal, and all words are there, unbroken."""
    lines = fold(" ".join(arguments), width)
    assert " ".join(lines).split() == arguments
    assert max(map(len, lines)) <= width


def test_text_in_a_pipe_is_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    """In a pipe a sentence is one line, whatever the width of a terminal."""
    print_text("word " * 60)
    assert capsys.readouterr().out.count("\n") == 1
