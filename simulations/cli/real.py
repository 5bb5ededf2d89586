"""The `real` command: run a scenario against real agent processes."""

import click

from shoal.cli.output import print_text
from shoal.simulations.cli.root import EXIT_USAGE
lazy from shoal.simulations.processes import REAL_SCENARIOS, run_real


@click.command("real", short_help="Run a scenario against real agent processes.")
@click.argument("name", required=False)
@click.option("--nodes", type=int, metavar="N", help="Number of agents (default: set by the scenario).")
@click.option("--seed", type=int, default=1, show_default=True, help="Selects the nodes that the fault affects.")
@click.option("--duration", type=float, metavar="S", help="Duration of the fault, in seconds.")
@click.option("--restart-grace", type=float, metavar="S", help="Restart grace period of the agents, in seconds.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
@click.pass_context
def command(
    ctx: click.Context,
    name: str | None,
    nodes: int | None,
    seed: int,
    duration: float | None,
    restart_grace: float | None,
    as_json: bool,
) -> None:
    """Start `shoal agent` processes, apply the faults of scenario NAME, and check the agents over HTTP.

    \b
    Example:
      python -m shoal.simulations real kill_and_return --nodes 5
    """
    if name is None:
        click.echo("Name one of these scenarios:", err=True)
        for scenario in REAL_SCENARIOS.values():
            print_text(f"  {scenario.name}: {scenario.summary}", err=True)
        ctx.exit(EXIT_USAGE)
    ctx.exit(
        run_real(name, nodes=nodes, seed=seed, duration_s=duration, restart_grace_s=restart_grace, as_json=as_json)
    )
