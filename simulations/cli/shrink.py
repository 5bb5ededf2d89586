"""The `shrink` command: find a smaller plan that still fails."""

from pathlib import Path

import click

from shoal.cli.output import print_text
from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign.trial import carry_out
from shoal.simulations.cli.arguments import write_file
from shoal.simulations.cli.printing import violation_line
from shoal.simulations.cli.run_options import RunOptions, order_command
from shoal.simulations.plan import Plan, encode_plan
from shoal.simulations.pool import progress
from shoal.simulations.replay import local_command, stored_command
from shoal.simulations.result import Result
from shoal.simulations.run import Run
from shoal.simulations.scenario import Scenario
from shoal.simulations.shrink import ATTEMPTS_MAX, Fails, Shrinker, Shrunk, describe, kind_of

ATTEMPTS_LONGEST = 100_000


@click.command("shrink", short_help="Reduce a failing run to a minimal plan.")
@order_command
@click.option(
    "--attempts",
    type=click.IntRange(1, ATTEMPTS_LONGEST),
    default=ATTEMPTS_MAX,
    show_default=True,
    help="Maximum number of runs.",
)
@click.option(
    "--out",
    "out_file",
    metavar="FILE",
    type=click.Path(path_type=Path),
    help="Where to save the plan (default: SCENARIO-SEED.json).",
)
def command(order: RunOptions, attempts: int, out_file: Path | None) -> None:
    """Reduce a failing run of SCENARIO to a minimal plan.

    Removes faults, nodes and delays for as long as the same invariant still fails. Prints the resulting plan and saves
    it for `run --plan`.

    \b
    Example:
      python -m shoal.simulations shrink crash --seed 7 --out small.json
    """
    plan, scenario = order.plan, order.scenario
    first = _carry_out(plan, scenario, order.line)
    if not first.violations:
        raise InvalidRequest(f"nothing to shrink: no violations in {order.line}")
    print_text(f"fails with {violation_line(first.violations[0])}")
    shrunk = _shrink(plan, scenario, kind_of(first.violations[0]), attempts)
    file = out_file or Path(f"{scenario.name}-{plan.seed}.json")
    write_file(file, encode_plan(shrunk.plan))
    line = stored_command(shrunk.plan, shrunk.plan, str(file))
    _print(plan, shrunk, _carry_out(shrunk.plan, scenario, line))


def _carry_out(plan: Plan, scenario: Scenario, line: str) -> Result:
    return carry_out(Run(plan, scenario), line)


def _shrink(plan: Plan, scenario: Scenario, kind: str, attempts: int) -> Shrunk[Plan]:
    with progress() as bar:
        task = bar.add_task("shrink", total=attempts)

        def report(done: int, least: Plan) -> None:
            bar.update(task, completed=done, description=f"shrink: {len(least.faults)} faults, {least.nodes} nodes")

        return Shrinker(plan, fails_alike(scenario, kind), attempts_max=attempts, on_attempt=report).shrink()


def fails_alike(scenario: Scenario, kind: str) -> Fails:
    """Return a predicate that tests whether a plan violates the same invariant as the original."""

    def fails(plan: Plan) -> bool:
        return any(kind_of(violation) == kind for violation in _carry_out(plan, scenario, "").violations)

    return fails


def _print(before: Plan, shrunk: Shrunk[Plan], result: Result) -> None:
    plan = shrunk.plan
    click.echo(f"from {_size(before)} to {_size(plan)} in {shrunk.attempts} runs")
    for line in describe(plan):
        print_text(f"  {line}")
    for violation in result.violations[:1]:
        print_text(f"violates {violation_line(violation)}")
    if not shrunk.is_least:
        click.echo("stopped at the attempt limit; a higher --attempts may find a smaller plan")
    click.echo(f"replay: {local_command(result.command)}")


def _size(plan: Plan) -> str:
    faults = "1 fault" if len(plan.faults) == 1 else f"{len(plan.faults)} faults"
    return f"{faults} and {plan.nodes} node{'' if plan.nodes == 1 else 's'}"
