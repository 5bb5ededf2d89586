"""Update the command output in docs/design/simulator.md, which changes whenever the engine's behavior does."""

import re
import shlex
from collections.abc import Iterator
from contextlib import ExitStack, chdir
from dataclasses import dataclass
from tempfile import TemporaryDirectory
from unittest.mock import patch

from click.testing import CliRunner

from shoal.protocol.swim.detector.suspicion import Suspicion
from shoal.simulations.cli.root import simulations
from tests.support import ROOT

PAGE = ROOT / "docs/design/simulator.md"
PROGRAM = "python -m shoal.simulations "
BREAKS = "Break the engine"
"""From this sentence to the end of its section the engine is as the page has the reader break it."""
WALL_CLOCK = re.compile(r"in [\d.,]+ (ms|s), [\d.,]+ times real time")


@dataclass(frozen=True, slots=True)
class Example:
    """A command with output beneath it."""

    command: str
    output: str
    """As it stands on the page, without its indent."""
    is_broken: bool


def read_examples(page: str) -> Iterator[Example]:
    """Find the examples of a page: indented, behind a prompt, with at least one line of output."""
    broken_from = page.index(BREAKS)
    broken_until = page.index("\n## ", broken_from)
    for found in re.finditer(r"^    \$ (.+)\n((?:    [^$\n].*\n)+)", page, re.MULTILINE):
        command, output = found[1], re.sub(r"^    ", "", found[2], flags=re.MULTILINE)
        if command.startswith(PROGRAM):
            yield Example(command.removeprefix(PROGRAM), output, broken_from < found.start() < broken_until)


def run_example(example: Example) -> str:
    """Run a command of the simulations in this process, and return what it prints."""
    with ExitStack() as stack:
        stack.enter_context(patch("shoal.simulations.replay.python_command", return_value="python"))
        if example.is_broken:
            too_soon = property(lambda suspicion: suspicion.started_at + suspicion.timeout_s / 2)
            stack.enter_context(patch.object(Suspicion, "deadline", too_soon))
        output = CliRunner().invoke(simulations, shlex.split(example.command)).output
    return re.sub(r" +$", "", output, flags=re.MULTILINE)


def without_wall_clock(output: str) -> str:
    """Return output without the figures that differ from run to run."""
    return WALL_CLOCK.sub("", output)


def renew(page: str) -> str:
    """Return the page with what its commands print now."""
    for example in read_examples(page):
        old, new = (
            re.sub(r"^(?=.)", "    ", text, flags=re.MULTILINE) for text in (example.output, run_example(example))
        )
        if without_wall_clock(old) != without_wall_clock(new):
            page = page.replace(old, new)
    return page


if __name__ == "__main__":
    with TemporaryDirectory() as directory, chdir(directory):  # the commands write plans
        PAGE.write_text(renew(PAGE.read_text()))
