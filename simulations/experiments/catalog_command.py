"""`python -m simulations catalog`: the cost of the facts that members publish."""

import json
import sys
from dataclasses import asdict

import click

from shoal.cli.output import print_table
from shoal.simulations.experiments.catalog_experiment import Costs, measure


@click.command("catalog")
@click.option("--nodes", type=click.IntRange(2, 1_000), default=100, show_default=True, help="Cluster size.")
@click.option("--facts", type=click.IntRange(1, 1_000), default=40, show_default=True, help="Facts per node.")
@click.option("--size", type=click.IntRange(16, 900), default=250, show_default=True, help="Bytes per fact.")
@click.option("--loss", type=click.FloatRange(0, 0.5), default=0.0, show_default=True, help="Packet loss rate.")
@click.option("--changes", type=click.IntRange(1), default=200, show_default=True, help="Facts changed at once.")
@click.option("--seed", default=1, show_default=True, help="Random seed.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def command(nodes: int, facts: int, size: int, loss: float, changes: int, seed: int, as_json: bool) -> None:
    """Measure traffic and propagation time in a simulated cluster, with and without catalog facts."""

    def report(text: str) -> None:
        sys.stderr.write(f"catalog: {text}\n")
        sys.stderr.flush()

    found = [measure(nodes, each, size, loss, changes, seed, report) for each in (0, facts)]
    if as_json:
        for costs in found:
            click.echo(json.dumps(asdict(costs)))
    else:
        print_table(("measurement", "without facts", f"{facts} facts each"), _lines(*found))


def _lines(without: Costs, with_facts: Costs) -> list[tuple[str, str, str]]:
    ones = with_facts.one_change_s
    slowest = None if None in ones else max((one for one in ones if one is not None), default=None)
    return [
        ("idle traffic per node, B/s", f"{without.idle_bytes:,.0f}", f"{with_facts.idle_bytes:,.0f}"),
        ("all facts published at once reach every node", "-", _seconds(with_facts.filled_s)),
        ("then, until the last ack", "-", _seconds(with_facts.quiet_s)),
        ("traffic per node during that time, B/s", "-", f"{with_facts.tail_bytes:,.0f}"),
        (f"one change, slowest of {len(ones)}", "-", _seconds(slowest)),
        (f"{with_facts.many} simultaneous changes", "-", _seconds(with_facts.many_changes_s)),
        ("one fact of 2,500 bytes", "-", _seconds(with_facts.one_large_s)),
        ("traffic per node with one change per second, B/s", "-", f"{with_facts.churn_bytes:,.0f}"),
        ("one fact of 2,500 bytes, with one change per second", "-", _seconds(with_facts.large_in_churn_s)),
    ]


def _seconds(value: float | None) -> str:
    return "not within 120 s" if value is None else f"{value:.2f} s"
