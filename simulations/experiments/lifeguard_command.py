"""The `lifeguard` command: run each configuration over the parameter grid, and compare with the paper."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from math import sqrt
from typing import get_args

import click

from shoal.cli.output import print_table
from shoal.simulations.experiments.lifeguard_experiment import (
    CONFIGURATIONS,
    LASTS_S,
    Anomaly,
    Cell,
    CellResult,
    Task,
    full_ladder,
    run_cell,
    thin_ladder,
)
from shoal.simulations.pool import compute_all

PAPER: dict[str, tuple[int, int]] = {
    "SWIM": (339_002, 1_326),
    "LHA-Probe": (229_574, 436),
    "LHA-Suspicion": (10_174, 89),
    "Buddy": (318_935, 591),
    "Lifeguard": (5_193, 25),
}
"""FP and FP- of the paper's aggregate, alpha 5 and beta 6."""
NORMAL_95 = 1.96


@dataclass(frozen=True, slots=True)
class LadderRow:
    """The totals of one configuration over the whole parameter grid."""

    configuration: str
    false_alarms: int
    healthy_false_alarms: int
    datagrams: int
    bytes: int
    false_share: float | None
    """FP relative to plain SWIM, or None if plain SWIM had none."""
    healthy_share: float | None
    healthy_interval: tuple[float, float] | None
    """95 % interval of the FP- share, with the cells as the independent samples."""
    datagrams_share: float
    bytes_share: float
    paper_false_share: float | None
    paper_healthy_share: float | None


def add_up(outcomes: Sequence[CellResult], order: Sequence[str]) -> list[LadderRow]:
    """Return one row per configuration, in order. The first configuration is the baseline."""
    by_name = {name: [outcome for outcome in outcomes if outcome.configuration == name] for name in order}
    first = by_name[order[0]]
    return [_row(name, by_name[name], first) for name in order if by_name[name]]


def _row(name: str, own: list[CellResult], first: list[CellResult]) -> LadderRow:
    false, healthy = sum(o.false_alarms for o in own), sum(o.healthy_false_alarms for o in own)
    base_false, base_healthy = sum(o.false_alarms for o in first), sum(o.healthy_false_alarms for o in first)
    paper, paper_base = PAPER.get(name), PAPER["SWIM"]
    return LadderRow(
        name,
        false,
        healthy,
        sum(o.datagrams for o in own),
        sum(o.bytes for o in own),
        false / base_false if base_false else None,
        healthy / base_healthy if base_healthy else None,
        _interval(own, first) if base_healthy else None,
        sum(o.datagrams for o in own) / max(1, sum(o.datagrams for o in first)),
        sum(o.bytes for o in own) / max(1, sum(o.bytes for o in first)),
        paper[0] / paper_base[0] if paper else None,
        paper[1] / paper_base[1] if paper else None,
    )


def _interval(own: list[CellResult], first: list[CellResult]) -> tuple[float, float]:
    """Return the 95 % interval of a ratio of sums over paired cells (the delta method for a ratio estimator)."""
    pairs = [(one.healthy_false_alarms, base.healthy_false_alarms) for one, base in zip(own, first, strict=True)]
    base_sum = sum(base for _, base in pairs)
    ratio = sum(one for one, _ in pairs) / base_sum
    count = len(pairs)
    if count < 2:
        return 0.0, 1.0
    spread = sum((one - ratio * base) ** 2 for one, base in pairs) * count / (count - 1)
    half = NORMAL_95 * sqrt(spread) / base_sum
    return max(0.0, ratio - half), ratio + half


HEADINGS = (
    *("Configuration", "FP", "FP-", "FP %", "FP %, paper", "FP- %", "FP- %, 95 % CI", "FP- %, paper"),
    *("Messages", "Bytes"),
)
LEGEND = """\
FP       false positives: running members declared failed, summed over all nodes
FP-      false positives reported by healthy nodes
FP %     relative to plain SWIM; "paper" is the same ratio in the Lifeguard paper (arXiv 1707.00788)
Messages, Bytes   traffic sent, relative to plain SWIM"""


@click.command("lifeguard", context_settings={"help_option_names": ["-h", "--help"]})
@click.option("--nodes", default=128, show_default=True, type=click.IntRange(40, 2_000), help="Cluster size.")
@click.option("--alpha", default=5, show_default=True, type=click.IntRange(1, 20), help="Minimum suspicion multiplier.")
@click.option("--beta", default=6, show_default=True, type=click.IntRange(1, 20), help="Maximum suspicion multiplier.")
@click.option("--full", is_flag=True, help="Run all 648 parameter combinations of the paper instead of 24.")
@click.option("--repetitions", default=1, show_default=True, type=click.IntRange(1, 100), help="Runs per combination.")
@click.option(
    "--anomaly",
    default="blocked",
    show_default=True,
    type=click.Choice(get_args(Anomaly)),
    help="Block a member's messages, or stall its whole process.",
)
@click.option("--duration", default=LASTS_S, show_default=True, help="Virtual seconds of faults per run.")
@click.option("--seed", default=1, show_default=True, help="Random seed.")
@click.option("--jobs", type=click.IntRange(1), help="Worker processes (default: one per core).")
@click.option("--json", "as_json", is_flag=True, help="Print the results as JSON.")
def command(
    nodes: int,
    alpha: int,
    beta: int,
    full: bool,
    repetitions: int,
    anomaly: Anomaly,
    duration: float,
    seed: int,
    jobs: int | None,
    as_json: bool,
) -> None:
    """Count false positives in the Lifeguard paper's interval experiment, with and without Shoal's extensions."""
    ladder = full_ladder(repetitions) if full else thin_ladder(repetitions)
    tasks = make_tasks(ladder, anomaly, nodes, alpha, beta, seed, duration)
    outcomes = compute_all(run_cell, tasks, f"{len(ladder)} cells x {len(CONFIGURATIONS)} configurations", jobs)
    rows = add_up(outcomes, [configuration.name for configuration in CONFIGURATIONS])
    about = {"nodes": nodes, "alpha": alpha, "beta": beta, "cells": len(ladder), "anomaly": anomaly, "seed": seed}
    if as_json:
        click.echo(json.dumps({**about, "rows": [asdict(row) for row in rows], "cells_of": _by_cell(outcomes)}))
    else:
        _print(rows, ", ".join(f"{name} {value}" for name, value in about.items()))


def make_tasks(
    ladder: list[Cell], anomaly: Anomaly, nodes: int, alpha: int, beta: int, seed: int, lasts_s: float
) -> list[Task]:
    """Return a task for every cell and configuration. All configurations get the same anomalies."""
    return [
        Task(cell, configuration.name, anomaly, nodes, alpha, beta, seed, lasts_s)
        for cell in ladder
        for configuration in CONFIGURATIONS
    ]


def _by_cell(outcomes: list[CellResult]) -> list[dict[str, object]]:
    return [asdict(outcome) for outcome in outcomes]


def _print(rows: list[LadderRow], about: str) -> None:
    print_table(HEADINGS, [_cells(row) for row in rows])
    click.echo(f"\n{LEGEND}\n\n{about}")


def _cells(row: LadderRow) -> tuple[str, ...]:
    interval = row.healthy_interval
    return (
        row.configuration,
        f"{row.false_alarms:,}",
        f"{row.healthy_false_alarms:,}",
        _percent(row.false_share),
        _percent(row.paper_false_share),
        _percent(row.healthy_share),
        f"{100 * interval[0]:.2f} to {100 * interval[1]:.2f}" if interval else "-",
        _percent(row.paper_healthy_share),
        f"{100 * (row.datagrams_share - 1):+.1f} %",
        f"{100 * (row.bytes_share - 1):+.1f} %",
    )


def _percent(share: float | None) -> str:
    return "-" if share is None else f"{100 * share:.2f}"
