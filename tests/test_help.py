"""Every command of `shoal`, `python -m simulations` and `python -m benchmarks` loads and prints its help."""

import re
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from shoal.benchmarks.command import benchmarks
from shoal.cli.root import shoal
from shoal.simulations.cli.root import simulations


def _commands(command: click.Command, *words: str) -> Iterator[tuple[str, ...]]:
    yield words
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            below = command.get_command(context, name)
            assert below is not None
            yield from _commands(below, *words, name)


PROGRAMS = {"shoal": shoal, "simulations": simulations, "benchmarks": benchmarks}
SUMMARIZED = [(), ("agent",)]


@pytest.mark.slow
@pytest.mark.parametrize("program", PROGRAMS)
def test_every_command_has_help(program):
    for words in _commands(PROGRAMS[program]):
        long, short = (CliRunner().invoke(PROGRAMS[program], [*words, flag]) for flag in ("--help", "-h"))
        assert (long.exit_code, short.exit_code) == (0, 0), words
        assert "" not in (long.stdout, short.stdout)
        assert (long.stdout != short.stdout) == (program == "shoal" and words in SUMMARIZED)


@pytest.mark.parametrize("words", SUMMARIZED)
def test_summary_fits_on_one_screen_and_agrees_with_the_full_help(words):
    long, short = (CliRunner().invoke(shoal, [*words, flag]).stdout for flag in ("--help", "-h"))
    assert len(short.splitlines()) < 24  # the prompt takes a line
    assert max(map(len, short.splitlines())) < 80
    terms = re.findall(r"(?m)^  ([a-z-]+(?: \S+)?)  ", short)
    assert len(terms) >= 10
    assert [term for term in terms if f"\n  {term}  " not in long] == []
