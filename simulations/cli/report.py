"""The `report` command: write an HTML report with plots."""

import shlex
from collections.abc import Sequence
from pathlib import Path

import click
from rich.progress import MofNCompleteColumn

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign import Campaign, Tally, open_pool
from shoal.simulations.campaign.result_file import read_results
from shoal.simulations.cli.arguments import choose_scenarios, parse_seeds, scenarios_option
from shoal.simulations.machine import core_count, this_machine
from shoal.simulations.pool import progress
from shoal.simulations.replay import PROGRAM
from shoal.simulations.result import Result
from shoal.simulations.scenario import Scenario
lazy from shoal.simulations.report import write_report

SEEDS = "1..5"


@click.command("report", short_help="Write an HTML report with plots.")
@click.option("--in", "in_file", metavar="FILE", type=click.Path(path_type=Path), help="Results from `campaign --out`.")
@click.option("--out", "out_file", metavar="FILE", type=click.Path(path_type=Path), default="report.html",
              show_default=True, help="The HTML file to write.")  # fmt: skip
@scenarios_option
@click.option("--seeds", "seeds_text", metavar="A..B", help=f"Seeds to run without --in (default: {SEEDS}).")
@click.option("--jobs", type=click.IntRange(0, 256), metavar="J", help="Worker processes (default: one per core).")
@click.option(
    "--run", "shown", metavar="SCENARIO:SEED", help="Run to show in detail (default: a failed or the busiest run)."
)
@click.option("--title", default="Simulations", show_default=True, help="Title of the report.")
def command(
    in_file: Path | None,
    out_file: Path,
    names: str,
    seeds_text: str | None,
    jobs: int | None,
    shown: str | None,
    title: str,
) -> None:
    """Write an HTML report of detection times, view sizes, traffic and the timeline of one run.

    Without --in, runs a small campaign first.

    \b
    Examples:
      python -m shoal.simulations report --scenarios crash --seeds 1..20
      python -m shoal.simulations campaign --seeds 1..100 --out results.jsonl
      python -m shoal.simulations report --in results.jsonl
    """
    words = ["report", *(["--scenarios", names] if names else [])]
    scenarios = choose_scenarios(names)
    run_shown = None if shown is None else _parse_run(shown)
    if in_file is not None:
        if seeds_text is not None or jobs is not None:
            raise InvalidRequest("--in cannot be combined with --seeds or --jobs")
        chosen = {scenario.name for scenario in scenarios} if names else None
        results = [result for result in read_results(in_file) if chosen is None or result.scenario in chosen]
        words += ["--in", str(in_file)]
    else:
        seeds = seeds_text or SEEDS
        results = _run(scenarios, parse_seeds(seeds), core_count() if jobs is None else jobs)
        words += ["--seeds", seeds]
    words += ["--run", shown] if shown else []
    machine = this_machine()
    about = {
        "machine": machine.hardware,
        "Python": machine.python,
        "commit": machine.commit,
        "command": f"{PROGRAM} {shlex.join([*words, '--out', str(out_file)])}",
    }
    write_report(out_file, results, title=title, about=about, shown=run_shown)
    click.echo(f"wrote {out_file}: {len(results):,} runs")


def _parse_run(text: str) -> tuple[str, int]:
    scenario, colon, seed = text.rpartition(":")
    if not colon or not seed.isdecimal():
        raise InvalidRequest(f"--run takes SCENARIO:SEED, as in crash:7, not {text!r}")
    return scenario, int(seed)


def _run(scenarios: list[Scenario], seeds: Sequence[int], jobs: int) -> list[Result]:
    """Run a campaign, keeping the timeline of every run."""
    campaign = Campaign(scenarios, seeds, encode=False, keep_timelines=True)
    with open_pool(jobs) as pool, progress(MofNCompleteColumn()) as bar:
        task = bar.add_task("runs", total=campaign.size)
        results = []
        for result in campaign.carry_out(pool, Tally(scenarios)):
            results.append(result)
            bar.advance(task)
        return results
