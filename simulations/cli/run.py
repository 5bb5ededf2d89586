"""The `run` command: run one scenario once."""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

import click

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign.trial import carry_out
from shoal.simulations.checkers import ALL_CHECKERS, Checker
from shoal.simulations.cli.printing import print_object, print_result
from shoal.simulations.cli.root import EXIT_VIOLATED
from shoal.simulations.cli.run_options import RunOptions, order_command
from shoal.simulations.pool import progress
from shoal.simulations.result import Result
from shoal.simulations.run import Run
lazy from shoal.simulations.tracer import TracedRun

STDOUT = "-"


@click.command("run", short_help="Run one scenario or a saved plan.")
@order_command
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.option("--trace", "trace_file", metavar="FILE", help="Write one line per event to FILE, or - for stdout.")
@click.option("--no-check", is_flag=True, help="Skip the per-step invariants and check only the end state.")
@click.pass_context
def command(ctx: click.Context, order: RunOptions, as_json: bool, trace_file: str | None, no_check: bool) -> None:
    """Run SCENARIO once and print the result. Exits with 1 if an invariant is violated.

    \b
    Examples:
      python -m shoal.simulations run crash --nodes 12 --seed 7
      python -m shoal.simulations run crash --seed 7 --encode --json
      python -m shoal.simulations run crash --plan small.json --trace trace.txt
    """
    if as_json and trace_file == STDOUT:
        raise InvalidRequest("--json and --trace - both write to stdout; give --trace a file name")
    result = _carry_out(order, trace_file, () if no_check else ALL_CHECKERS)
    if as_json:
        print_object(result)
    else:
        print_result(result)
    if result.violations:
        ctx.exit(EXIT_VIOLATED)


def _carry_out(order: RunOptions, trace_file: str | None, checkers: tuple[type[Checker], ...]) -> Result:
    """Run a plan with a progress bar and an optional trace.

    Raises:
        InvalidRequest: the plan has unknown settings, or the trace cannot be written.
    """
    plan, scenario, line = order.plan, order.scenario, order.line
    with _progress(f"{scenario.name}, seed {plan.seed}") as report_progress:
        if trace_file is None:
            return carry_out(
                _prepare(lambda: Run(plan, scenario, checkers=checkers, report_progress=report_progress)), line
            )
        with _open_trace(trace_file) as out:
            run = _prepare(
                lambda: TracedRun(plan, scenario, lambda text: out.write(f"{text}\n"), checkers, report_progress)
            )
            run.tracer.begin(plan, line)
            result = carry_out(run, line)
            run.tracer.end(result)
            return result


def _prepare[R: Run](make: Callable[[], R]) -> R:
    try:
        return make()
    except (TypeError, ValueError) as error:  # a saved plan can contain arbitrary settings
        raise InvalidRequest(f"the plan cannot be run: {error}") from None


@contextmanager
def _open_trace(file: str) -> Iterator[TextIO]:
    if file == STDOUT:
        yield sys.stdout
        return
    try:
        out = Path(file).open("w", encoding="utf-8")  # noqa: SIM115  # only to open it may fail with a sentence
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be written: {error.strerror}") from None
    with out:
        yield out


@contextmanager
def _progress(label: str) -> Iterator[Callable[[float, float], None]]:
    with progress() as bar:
        task = bar.add_task(label, total=None)
        yield lambda done, total: bar.update(task, completed=done, total=total)
