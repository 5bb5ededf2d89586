"""The `campaign` command: run scenarios over many seeds."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import BinaryIO

import click
from rich.progress import MofNCompleteColumn, TextColumn

from shoal.cli.output import format_duration, print_table, print_text
from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign import Campaign, ScenarioTally, Tally, open_pool
from shoal.simulations.campaign.result_file import iterate_results
from shoal.simulations.cli.arguments import check_nodes, choose_scenarios, parse_seeds, scenarios_option
from shoal.simulations.cli.printing import print_object, violation_line
from shoal.simulations.cli.root import EXIT_INTERRUPTED, EXIT_VIOLATED
from shoal.simulations.machine import core_count
from shoal.simulations.pool import progress
from shoal.simulations.replay import local_command

JOBS_MAX = 256
HOUR_S = 3_600
WAYS = ("objects", "sealed")
"""The labels of the message modes in tables and summaries."""


@click.command("campaign", short_help="Run scenarios over many seeds in parallel.")
@scenarios_option
@click.option("--seeds", "seeds_text", metavar="A..B[,C..D]", required=True, help="Seed range, inclusive.")
@click.option("--nodes", type=int, metavar="N", help="Cluster size (default: chosen by each seed).")
@click.option(
    "--jobs",
    type=click.IntRange(0, JOBS_MAX),
    metavar="J",
    help="Worker processes (default: one per core); 0 runs in this process.",
)
@click.option("--scheduler", metavar="ADDRESS", default="", help="Run on the Dask cluster at tcp://HOST:PORT.")
@click.option(
    "--out", "out_file", metavar="FILE", type=click.Path(path_type=Path), help="Write the results as JSON lines."
)
@click.option("--resume", is_flag=True, help="Continue from the results already in the --out file.")
@click.option("--timelines", is_flag=True, help="Also save the timelines of runs that pass.")
@click.option(
    "--encode/--no-encode",
    default=None,
    help="Serialize and encrypt messages, or pass them as objects (default: run both ways).",
)
@click.option("--json", "as_json", is_flag=True, help="Print the results as JSON.")
@click.pass_context
def command(
    ctx: click.Context,
    names: str,
    seeds_text: str,
    nodes: int | None,
    jobs: int | None,
    scheduler: str,
    out_file: Path | None,
    resume: bool,
    timelines: bool,
    encode: bool | None,
    as_json: bool,
) -> None:
    """Run each scenario with each seed. Exits with 1 if an invariant is violated or a run is vacuous.

    A run is vacuous if the events that its scenario is meant to test never happened. Results do not depend on the
    number of processes or machines. Ctrl-C prints the results so far; repeat the command with --resume to continue.

    \b
    Examples:
      python -m shoal.simulations campaign --seeds 1..100
      python -m shoal.simulations campaign --seeds 1..100 --out runs.jsonl --resume
      python -m shoal.simulations campaign --seeds 1..9 --scheduler tcp://10.0.0.1:8786
    """
    if scheduler and jobs is not None:
        raise InvalidRequest("--jobs cannot be combined with --scheduler: the Dask cluster sets the number of workers")
    if resume and out_file is None:
        raise InvalidRequest("--resume needs --out to name the results file")
    if nodes is not None:
        check_nodes(nodes)
    campaign = Campaign(choose_scenarios(names), parse_seeds(seeds_text), encode, timelines, nodes)
    tally = Tally(campaign.scenarios)
    interrupted = False
    try:
        done = _take_done(campaign, tally, out_file) if resume and out_file is not None else 0
        with _open_out(out_file, resume=resume) as out:
            _carry_out(campaign, tally, core_count() if jobs is None else jobs, scheduler, out, done)
    except KeyboardInterrupt:
        interrupted = True
    if as_json:
        print_object(_summary(campaign, seeds_text, tally, interrupted))
    else:
        _print(campaign, tally, interrupted)
    if interrupted:
        ctx.exit(EXIT_INTERRUPTED)
    if tally.vacuous or tally.violated:
        ctx.exit(EXIT_VIOLATED)


def _carry_out(campaign: Campaign, tally: Tally, jobs: int, scheduler: str, out: BinaryIO | None, done: int) -> None:
    columns = (MofNCompleteColumn(), TextColumn("{task.fields[so_far]}"))
    with open_pool(jobs, scheduler) as pool, progress(*columns) as bar:
        task = bar.add_task("campaign", total=campaign.size, completed=done, so_far="")
        for _ in campaign.carry_out(pool, tally, out, done):
            speed = bar.tasks[task].speed
            per_s = f"{speed:,.1f} runs/s, " if speed else ""
            bar.update(task, advance=1, so_far=f"{per_s}{tally.violated} violated")


# --- the file of results ------------------------------------------------------------------------


def _take_done(campaign: Campaign, tally: Tally, file: Path) -> int:
    """Tally the results of an interrupted campaign, and truncate an incomplete last line.

    Raises:
        InvalidRequest: the file belongs to another campaign, or cannot be read or written.
    """
    try:
        if not file.exists():
            return 0
        with file.open("r+b") as held:
            text_end = _end_of_lines(held)
            held.truncate(text_end)
        return campaign.add_done(iterate_results(file), tally)
    except OSError as error:
        raise InvalidRequest(f"cannot resume {file}: {error.strerror}") from None
    except InvalidRequest as error:
        raise InvalidRequest(f"cannot resume {file}: {error}") from None


def _end_of_lines(held: BinaryIO) -> int:
    """Return the offset just past the last complete line."""
    end = 0
    for line in held:
        if line.endswith(b"\n"):
            end += len(line)
    return end


@contextmanager
def _open_out(file: Path | None, *, resume: bool) -> Iterator[BinaryIO | None]:
    if file is None:
        yield None
        return
    try:
        out = file.open("ab" if resume else "wb")
    except OSError as error:
        raise InvalidRequest(f"{file} cannot be written: {error.strerror}") from None
    with out:
        yield out


# --- results ------------------------------------------------------------------------------------


def _print(campaign: Campaign, tally: Tally, interrupted: bool) -> None:
    headings = (
        "scenario",
        "messages",
        "runs",
        "violated",
        "vacuous",
        "first detected",
        "all detected",
        "virtual",
        "wall",
    )
    rows = [
        (
            one.scenario.name,
            WAYS[one.encode],
            f"{one.runs:,}",
            f"{one.violated:,}",
            f"{one.vacuous:,}",
            _median(one.first_found_s),
            _median(one.all_found_s),
            f"{one.virtual_s / HOUR_S:,.2f} h",
            format_duration(one.wall_s / one.runs),
        )
        for one in tally.rows.values()
    ]
    print_table(headings, rows)
    of = f"{tally.runs:,} of {campaign.size:,} runs" if interrupted else f"{tally.runs:,} runs"
    click.echo(f"{of}, digest {tally.digest}")
    if tally.violated:
        click.secho(f"{tally.violated:,} violated{_first(tally.violated, len(tally.shown))}:", fg="red")
        for result in tally.shown:
            print_text(f"  {result.scenario}: {violation_line(result.violations[0])}")
            click.echo(f"    {local_command(result.command)}")
    if tally.vacuous:
        click.secho(f"{tally.vacuous:,} vacuous{_first(tally.vacuous, len(tally.vacuous_shown))}:", fg="red")
        for result, unreached in tally.vacuous_shown:
            print_text(f"  {result.scenario}: never reached {', '.join(unreached)}")
            click.echo(f"    {local_command(result.command)}")
    if interrupted:
        click.echo("interrupted: the table shows the runs that finished")
    elif not tally.violated and not tally.vacuous:
        click.secho("no violations", fg="green")


def _median(seconds: list[float]) -> str:
    return f"{median(seconds):.2f} s" if seconds else "-"


def _first(count: int, shown: int) -> str:
    return f", showing the first {shown}" if count > shown else ""


def _summary(campaign: Campaign, seeds: str, tally: Tally, interrupted: bool) -> dict[str, object]:
    scenarios: dict[str, dict[str, object]] = {}
    for one in tally.rows.values():
        scenarios.setdefault(one.scenario.name, {})[WAYS[one.encode]] = _summary_of(one)
    return {
        "seeds": seeds,
        "runs": tally.runs,
        "planned": campaign.size,
        "violated": tally.violated,
        "vacuous": tally.vacuous,
        "digest": tally.digest,
        "interrupted": interrupted,
        "scenarios": scenarios,
        "violations": [
            {
                "scenario": result.scenario,
                "seed": result.seed,
                "nodes": result.nodes,
                "encode": result.encode,
                "violations": result.violations,
                "command": result.command,
            }
            for result in tally.shown
        ],
        "unreached": [
            {"scenario": result.scenario, "seed": result.seed, "counts": unreached, "command": result.command}
            for result, unreached in tally.vacuous_shown
        ],
    }


def _summary_of(one: ScenarioTally) -> dict[str, object]:
    return {
        "runs": one.runs,
        "violated": one.violated,
        "vacuous": one.vacuous,
        "reached": one.reached,
        "counts": dict(sorted(one.counts.items())),
        "virtual_s": one.virtual_s,
        "wall_s": one.wall_s,
        "first_found_median_s": median(one.first_found_s) if one.first_found_s else None,
        "all_found_median_s": median(one.all_found_s) if one.all_found_s else None,
        "events": one.events,
    }
