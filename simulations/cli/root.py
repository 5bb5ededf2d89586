"""The top-level command group and its error handling."""

import os
import sys
from collections.abc import Sequence
from typing import Any, NoReturn

import click

from shoal.cli.lazy_group import LazyGroup
from shoal.cli.output import print_text
from shoal.protocol.error import InvalidRequest
lazy from shoal.node.runtime.suggestion import describe_unknown

EXIT_VIOLATED = 1
EXIT_USAGE = 2
EXIT_INTERRUPTED = 130
"""128 + SIGINT, as shells report it."""

COMMANDS: dict[str, tuple[str, str]] = {
    "list": ("shoal.simulations.cli.catalogue:command", "List the scenarios, their checks and their options."),
    "run": ("shoal.simulations.cli.run:command", "Run one scenario or a saved plan."),
    "campaign": ("shoal.simulations.cli.campaign:command", "Run scenarios over many seeds in parallel."),
    "operations": ("shoal.simulations.cli.operations:command", "Run whole nodes through random histories."),
    "behaviour": ("shoal.simulations.cli.behaviour:command", "Check that the engine's behavior is unchanged."),
    "shrink": ("shoal.simulations.cli.shrink:command", "Reduce a failing run to a minimal plan."),
    "report": ("shoal.simulations.cli.report:command", "Write an HTML report with plots."),
    "lifeguard": (
        "shoal.simulations.experiments.lifeguard_command:command",
        "Count false positives, as in the Lifeguard paper.",
    ),
    "rapid": (
        "shoal.simulations.experiments.rapid_command:command",
        "Run the large-cluster experiments of the Rapid paper.",
    ),
    "catalog": (
        "shoal.simulations.experiments.catalog_command:command",
        "Measure the cost of gossiping the service catalog.",
    ),
    "real": ("shoal.simulations.cli.real:command", "Run a scenario against real agent processes."),
}
"""The name, import path and summary of each command, so that `--help` needs no imports."""

HELP = """Test Shoal's engine against simulated faults, in virtual time.

\b
List the scenarios and run one:
  python -m shoal.simulations list
  python -m shoal.simulations run crash --nodes 12 --seed 7
Run every scenario over many seeds; each failure prints a replay command:
  python -m shoal.simulations campaign --seeds 1..100
Debug a failure:
  python -m shoal.simulations shrink crash --seed 7 --out small.json
  python -m shoal.simulations run crash --plan small.json --trace -

Runs are deterministic: the same scenario, seed and options give the same digest on every machine. Exit codes: 0
success, 1 an invariant was violated, 2 usage error, 130 interrupted.
"""


class Mistake(click.ClickException):
    """A usage error: prints one line to stderr and exits with 2."""

    exit_code = EXIT_USAGE

    def show(self, file: Any = None) -> None:
        print_text(f"simulations: {self.format_message()}", err=True)


class SimulationCommands(LazyGroup):
    """The commands of `python -m shoal.simulations`. Usage errors are reported in one line."""

    table = COMMANDS

    def refuse(self, ctx: click.Context, name: str) -> None:
        raise Mistake(describe_unknown("command", name, COMMANDS))

    def invoke(self, ctx: click.Context) -> Any:
        try:
            return super().invoke(ctx)
        except InvalidRequest as error:
            raise Mistake(str(error)) from None
        except KeyboardInterrupt:
            ctx.exit(EXIT_INTERRUPTED)


@click.group(
    cls=SimulationCommands,
    help=HELP,
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 110},
)
def simulations() -> None:
    """The command group. Its help text is `HELP`."""


def start(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run one command line (default: the process's own) and exit with its code."""
    try:
        simulations.main(args=arguments, prog_name="python -m shoal.simulations")
    except KeyboardInterrupt:
        sys.exit(EXIT_INTERRUPTED)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # or the flush at exit would fail too
        sys.exit(EXIT_VIOLATED)
