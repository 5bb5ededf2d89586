"""`python -m benchmarks scale [--nodes 5,20,50] [--simulated 1000] [--tiny] [--json] [--html FILE]`."""

import json
import os
import sys
from collections.abc import Generator
from dataclasses import replace
from pathlib import Path

import click

from shoal.benchmarks.arguments import NONE, NodeCounts, Seconds, json_option, tiny_option
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.scale import real, subprocess
from shoal.benchmarks.scale.memory_check import explain_refusal, free_memory_mib, real_need_mib, simulated_need_mib
from shoal.benchmarks.scale.page import write_page
from shoal.benchmarks.scale.quantities import BY_KEY, Extent, Growth, Point, Source
from shoal.benchmarks.scale.table import format_growth, format_row
from shoal.client.error import ClientError
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import Machine, this_machine
from shoal.simulations.processes.agent_process import ExpectationFailed
from shoal.simulations.report.wording import duration

REAL_SIZES, SIMULATED_SIZES = (5, 20, 50, 100, 200), (1_000, 10_000)
TINY_REAL_SIZES, TINY_SIMULATED_SIZES = (3, 4), (20, 40)
LEAST = 3
REAL_MOST = 500
SIMULATED_MOST = 16_384
"""The engine's member limit."""
SETTLE_MAX_S = 3_600.0
"""A cluster that has not settled after an hour never will."""
FAILED, INTERRUPTED = 1, 130

Sizes = tuple[int, ...]


def _listed(sizes: Sizes) -> str:
    return ",".join(map(str, sizes))


@click.command("scale")
@click.option("--nodes", type=NodeCounts(LEAST, REAL_MOST, may_be_none=True), metavar="N,N,...",
              help=f"Sizes of real clusters, or {NONE} (default: {_listed(REAL_SIZES)}).")  # fmt: skip
@click.option("--simulated", type=NodeCounts(LEAST, SIMULATED_MOST, may_be_none=True), metavar="N,N,...",
              help=f"Sizes of simulated clusters, or {NONE} (default: {_listed(SIMULATED_SIZES)}).")  # fmt: skip
@click.option("--settle-s", type=Seconds(SETTLE_MAX_S), metavar="SECONDS",
              help=f"Wait before measuring a real cluster (default: {Extent.full().settle_s:g}).")  # fmt: skip
@click.option("--html", "page", type=click.Path(path_type=Path), metavar="FILE", help="Write an HTML report.")
@tiny_option
@json_option
def command(
    nodes: Sizes | None,
    simulated: Sizes | None,
    settle_s: float | None,
    page: Path | None,
    is_tiny: bool,
    as_json: bool,
) -> int:
    """Measure CPU, memory, traffic, detection and convergence by cluster size, and compare them with theory.

    Exits with 1 if a size could not be measured, and with 130 if interrupted.
    """
    extent = Extent.tiny() if is_tiny else Extent.full()
    if settle_s is not None:
        extent = replace(extent, settle_s=settle_s)
    if nodes is None:
        nodes = TINY_REAL_SIZES if is_tiny else REAL_SIZES
    if simulated is None:
        simulated = TINY_SIMULATED_SIZES if is_tiny else SIMULATED_SIZES
    machine, load_before, growth = this_machine(), _load(), Growth()
    out = sys.stderr if as_json else sys.stdout
    print(machine.as_line(), file=out, flush=True)
    sizes: list[tuple[Source, int]] = [
        *(("real", each) for each in nodes),
        *(("simulated", each) for each in simulated),
    ]
    code = 0
    try:
        for source, count in sizes:
            for point in _measure(source, count, extent):
                print(format_row(growth.add(point)), file=out, flush=True)
            if not any(point.source == source and point.nodes == count for point in growth.points):
                code = FAILED
    except KeyboardInterrupt:
        code = INTERRUPTED
    load = f"{load_before} before, {_load()} after"
    if as_json:
        _print_json(growth, machine, load, is_tiny=is_tiny)
    elif growth.points:
        print(f"\n{format_growth(growth)}\n\none-minute load average: {load}")
    if page is not None and growth.points:
        _write_page(page, growth, machine, load)
    return code


def _measure(source: Source, nodes: int, extent: Extent) -> Generator[Point]:
    """Yield the points for one size. If the cluster does not fit or fails, report the reason and stop."""
    progress = Progress(f"{nodes:,} {'processes' if source == 'real' else 'simulated nodes'}")
    need_mib = real_need_mib(nodes) if source == "real" else simulated_need_mib(nodes)
    if refusal := explain_refusal("they", need_mib, free_memory_mib()):
        progress.report(refusal)
        return
    estimate_s = real.estimate_s(nodes, extent) if source == "real" else subprocess.estimate_s(nodes, extent)
    progress.report(f"about {need_mib:,.0f} MiB and {duration(estimate_s)}")
    found = real.measure(nodes, extent, progress) if source == "real" else subprocess.measure_apart(nodes, extent)
    try:
        for key, figure in found:
            yield Point(BY_KEY[key], source, nodes, figure)
    except (ExpectationFailed, ClientError, RuntimeError, OSError) as error:
        progress.report(f"aborted: {error}")
    finally:
        found.close()


def _print_json(growth: Growth, machine: Machine, load: str, *, is_tiny: bool) -> None:
    head = {"machine": machine.as_json(), "load": load, "is_tiny": is_tiny}
    print(json.dumps(head | {"curves": growth.as_json()}, indent=2))


def _write_page(path: Path, growth: Growth, machine: Machine, load: str) -> None:
    about = {"Machine": machine.hardware, "Python": machine.python, "Commit": machine.commit, "Load average": load}
    try:
        missing = write_page(path, growth, about)
    except InvalidRequest as error:
        missing = str(error)
    if missing:
        print(missing, file=sys.stderr)


def _load() -> str:
    """Return the one-minute load average. Background load adds jitter that distorts the figures."""
    return f"{os.getloadavg()[0]:.2f}"
