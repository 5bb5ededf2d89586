"""The `rapid` command: run the experiments of the Rapid paper, with the paper's metrics."""

import json
from dataclasses import asdict

import click

from shoal.cli.output import print_table
from shoal.simulations.experiments.rapid_experiment import SETUPS, Findings, run_setup
from shoal.simulations.pool import compute_all

Task = tuple[str, int, int, float]


@click.command("rapid", context_settings={"help_option_names": ["-h", "--help"]})
@click.argument("names", nargs=-1, type=click.Choice(list(SETUPS)))
@click.option("--nodes", type=click.IntRange(100, 10_000), help="Cluster size (default: as in the paper).")
@click.option("--seed", default=1, show_default=True, help="Random seed.")
@click.option("--duration", type=click.FloatRange(10, 3_600), help="Virtual seconds after the fault.")
@click.option("--jobs", type=click.IntRange(1), help="Worker processes (default: one per core).")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def command(
    names: tuple[str, ...], nodes: int | None, seed: int, duration: float | None, jobs: int | None, as_json: bool
) -> None:
    """Run the named experiments from the Rapid paper, or all four."""
    chosen = [SETUPS[name] for name in names or tuple(SETUPS)]
    tasks: list[Task] = [(setup.name, nodes or setup.nodes, seed, duration or setup.lasts_s) for setup in chosen]
    found = compute_all(run_task, tasks, "Rapid experiments", jobs)
    if as_json:
        for findings in found:
            click.echo(json.dumps(asdict(findings)))
    else:
        _print(found)
    if any(findings.healthy_removed for findings in found):
        click.echo("a healthy member was declared failed by another healthy member", err=True)
        raise SystemExit(1)


def run_task(task: Task) -> Findings:
    """Run one experiment in a worker."""
    name, nodes, seed, lasts_s = task
    return run_setup(SETUPS[name], nodes, seed, lasts_s)


def _print(found: list[Findings]) -> None:
    headings = (
        "experiment",
        "nodes",
        "faulty",
        "complete",
        "first seen",
        "all seen",
        "healthy removed",
        "faulty removed",
    )
    print_table((*headings, "B/s mean", "B/s max", "wall"), [_cells(one) for one in found])


def _cells(one: Findings) -> tuple[str, ...]:
    return (
        one.setup,
        f"{one.nodes:,}",
        f"{one.faulty:,}",
        _seconds(one.complete_s),
        _seconds(one.first_seen_s),
        _seconds(one.all_seen_s),
        f"{one.healthy_removed:,}",
        f"{one.faulty_removed:,}",
        f"{one.bytes_sent_mean:,.0f}",
        f"{one.bytes_sent_max:,.0f}",
        f"{one.wall_s:.0f} s",
    )


def _seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.1f} s"
