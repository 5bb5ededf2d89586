"""Every command of `shoal`, `python -m simulations` and `python -m benchmarks` loads and prints its help."""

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


@pytest.mark.parametrize("program", PROGRAMS)
def test_every_command_has_help(program):
    for words in _commands(PROGRAMS[program]):
        long, short = (CliRunner().invoke(PROGRAMS[program], [*words, flag]) for flag in ("--help", "-h"))
        assert (long.exit_code, short.exit_code) == (0, 0), words
        assert long.stdout == short.stdout != ""
