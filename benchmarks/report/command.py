"""`python -m benchmarks report [--only PART]... [--from FILE]... [--render] [--tiny]`."""

import shutil
from collections.abc import Sequence
from pathlib import Path
from tempfile import mkdtemp
from time import monotonic

import click

from shoal.benchmarks.compare.command import read_peers
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.report.pages import CHART_FILE, PAGES, write_pages
from shoal.benchmarks.report.parts import PARTS, PUBLISHED, QUOTED, PartFailed, read_run
from shoal.benchmarks.report.results import RESULTS_FILE, Results, read_results, write_results
from shoal.benchmarks.report.tables import build_tables, missed_targets
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import ROOT, this_machine
from shoal.simulations.processes.child import signals_interrupt
from shoal.simulations.processes.private_network import why_no_network
from shoal.simulations.report.wording import duration

OUTPUTS = (RESULTS_FILE, CHART_FILE, *PAGES)


@click.command("report")
@click.option("--only", multiple=True, type=click.Choice(list(PARTS)),
              help="Measure this part and keep the saved results of the others. Repeatable.")  # fmt: skip
@click.option("--from", "files", multiple=True, type=click.Path(exists=True, dir_okay=False, path_type=Path),
              help="Publish the output of `discovery --agents N --json` instead of measuring. Repeatable.")  # fmt: skip
@click.option("--render", is_flag=True, help="Measure nothing; regenerate the pages from the saved results.")
@click.option("--tiny", "is_tiny", is_flag=True, help="Run a smoke test that writes to a temporary copy of the pages.")
def command(only: tuple[str, ...], files: tuple[Path, ...], render: bool, is_tiny: bool) -> int:
    """Measure the published figures and regenerate their tables and chart.

    Updates docs/performance.md, its chart, README.md and benchmarks/README.md. A full run takes about 70 minutes. Run
    it as root on an otherwise idle Linux machine, after `make peers clients`.

    Each part is saved to docs/performance.json as soon as it finishes. If a part fails, the others still run and the
    exit code is 1; repeat the failed part with --only. The full table and the missed targets of each measured part
    are printed, but a miss does not change the exit code. A part that no page shows runs only with --only.
    """
    if (render or files) and only:
        raise click.UsageError("--render and --from measure nothing, so they cannot be combined with --only")
    names = [] if render or files else list(dict.fromkeys(only or PUBLISHED))
    try:
        results = read_results(ROOT)
        if peers := ",".join(PARTS[name].peers for name in names if PARTS[name].peers):
            _check_peers(peers)
        saved_runs = dict(map(read_run, files))
        root = _copy_outputs() if is_tiny else ROOT
        if files:
            results.update(saved_runs)
            write_results(root, _published(results))
        with signals_interrupt():
            failed = _measure(root, results, names, is_tiny=is_tiny)
        if missing := [name for name in PUBLISHED if name not in results and not PARTS[name].is_optional]:
            raise InvalidRequest(f"{RESULTS_FILE} is incomplete; run again with {_only(missing)}")
        write_pages(root, _published(results))
    except (InvalidRequest, OSError) as error:
        raise click.ClickException(str(error)) from None
    fresh = [name for name in (*saved_runs, *names) if name not in failed]
    for name, table in build_tables(results).items():
        if name in fresh:
            click.echo(table.render(name))
    for miss in missed_targets({name: results[name] for name in fresh}):
        click.echo(f"Missed in {miss}")
    click.echo(f"Updated {', '.join((*PAGES, CHART_FILE))} in {root}.")
    if failed:
        raise click.ClickException(f"failed parts keep their previous results; run again with {_only(failed)}")
    return 0


def _published(results: Results) -> Results:
    return {name: part for name, part in results.items() if name in PUBLISHED or name in QUOTED}


def _only(names: Sequence[str]) -> str:
    return " ".join(f"--only {name}" for name in names)


def _check_peers(peers: str) -> None:
    """Fail before anything is measured if the comparison would have gaps."""
    for product in read_peers(peers):
        if reason := product.why_not():
            raise InvalidRequest(reason)
    if reason := why_no_network():
        raise InvalidRequest(f"cannot count packets: {reason}")


def _copy_outputs() -> Path:
    root = Path(mkdtemp(prefix="shoal-report-"))
    for name in OUTPUTS:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, root / name)
    return root


def _measure(root: Path, results: Results, names: Sequence[str], *, is_tiny: bool) -> list[str]:
    """Measure each part into `results`, and save the published ones. Return the names of the parts that failed."""
    machine = this_machine(ignoring=OUTPUTS)
    failed = []
    for number, name in enumerate(names, 1):
        progress = Progress(f"part {number} of {len(names)}, {name}")
        began = monotonic()
        progress.report("started")
        try:
            results[name] = PARTS[name].measure(machine, is_tiny=is_tiny)
        except PartFailed as error:
            progress.report(f"failed: {error}")
            failed.append(name)
        else:
            write_results(root, _published(results))
            progress.report(f"finished after {duration(monotonic() - began)}")
    return failed
