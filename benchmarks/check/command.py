"""`python -m benchmarks check [--write] [--baseline FILE] [--by UNIT] [--tiny] [--json]`."""

import json
import sys
from collections.abc import Mapping
from pathlib import Path

import click

from shoal.benchmarks.arguments import json_option, tiny_option
from shoal.benchmarks.check.baseline import DEFAULT_FILE, BadBaseline, Baseline, read_baseline, write_baseline
from shoal.benchmarks.check.measurement import KERNEL_UNITS, Ratios, Unit, choose_kernels, measure_ratios
from shoal.benchmarks.check.memory import measure_memory
from shoal.benchmarks.check.start import measure_start
from shoal.benchmarks.check.verdict import LOSS_MAX, MEMORY_LOSS_MAX, START_LOSS_MAX, RatioRow, compare, format_rows
from shoal.benchmarks.micro.instruction import CountFailed, is_countable
from shoal.simulations.machine import this_machine

GOOD, LOST, UNUSABLE = 0, 1, 2
AGENT_LIMITS = {Unit.START: ("startup", START_LOSS_MAX), Unit.MEMORY: ("memory", MEMORY_LOSS_MAX)}
"""The units that count a whole agent instead of kernels, each with its subject and its limit."""


@click.command("check")
@click.option("--write", is_flag=True, help="Save the measurements as the new baseline.")
@click.option("--baseline", "file", type=click.Path(path_type=Path), metavar="FILE", help="Use this baseline file.")
@click.option("--by", type=click.Choice([unit.value for unit in (*KERNEL_UNITS, *AGENT_LIMITS)]), metavar="UNIT",
              help="Measure only the components (by instructions, calls or cpu), only `shoal up` (start_counts), "
                   "or only a production host (memory_counts). With --write, the rest of the baseline is kept. By "
                   "default, measures all three, and the components by instructions if valgrind is available and by "
                   "calls otherwise. Only cpu is affected by other load on the machine.")  # fmt: skip
@tiny_option
@json_option
def command(write: bool, file: Path | None, by: str | None, is_tiny: bool, as_json: bool) -> int:
    """Check the cost of each component against benchmarks/baseline.json.

    By default, costs are counts rather than times, so other load on the machine does not affect the result. Exit codes:
    0 no regression, 1 a cost has grown by 25% or more (10% for startup, 5% for memory), 2 the baseline is unusable or
    a measurement failed.
    """
    unit = Unit(by) if by else None
    try:
        if write:
            return _write(file or DEFAULT_FILE, unit, is_tiny=is_tiny)
        return _compare(file or DEFAULT_FILE, unit, is_tiny=is_tiny, as_json=as_json)
    except (BadBaseline, CountFailed) as error:
        print(error, file=sys.stderr)
    except OSError as error:
        print(f"The baseline cannot be written: {error}.", file=sys.stderr)
    return UNUSABLE


def _measure(unit: Unit, *, is_tiny: bool) -> Ratios:
    if unit is Unit.START:
        return measure_start()
    if unit is Unit.MEMORY:
        return measure_memory()
    return measure_ratios(unit, choose_kernels(tiny=is_tiny), tiny=is_tiny)


def _write(file: Path, by: Unit | None, *, is_tiny: bool) -> int:
    """Measure and save a new baseline in every available unit, or replace one unit of the existing baseline."""
    units = [by] if by else [unit for unit in KERNEL_UNITS if unit is not Unit.INSTRUCTIONS or is_countable()]
    if by is None and not is_tiny:
        units += AGENT_LIMITS
    kept = read_baseline(file) if by and file.exists() else Baseline(this_machine().as_json(), {})
    measured = {unit: _measure(unit, is_tiny=is_tiny) for unit in units}
    write_baseline(file, Baseline(kept.machine, {**kept.ratios, **measured}))
    print(f"Saved the costs by {' and by '.join(unit.value for unit in units)} to {file}.")
    return GOOD


def _compare(file: Path, by: Unit | None, *, is_tiny: bool, as_json: bool) -> int:
    baseline = read_baseline(file)
    unit = by or _best_unit(baseline)
    if unit not in baseline.ratios:
        raise BadBaseline(f"The baseline {file} has no ratios of {unit.value}.")
    units = [unit] if by or is_tiny else [unit, *AGENT_LIMITS]
    rows: list[RatioRow] = []
    for one in units:
        loss_max = AGENT_LIMITS[one][1] if one in AGENT_LIMITS else LOSS_MAX
        rows += compare(baseline.ratios.get(one, {}), _measure(one, is_tiny=is_tiny), loss_max)
    if is_tiny:
        rows = [row for row in rows if row.now is not None]
    if all(row.change is None for row in rows):
        raise BadBaseline(f"The baseline {file} contains none of the current kernels.")
    machine = this_machine().as_json()
    if as_json:
        report = {"machine": machine, "unit": unit.value, "rows": [row.as_json() for row in rows]}
        print(json.dumps(report, indent=2))
    else:
        _print(baseline, machine, unit, rows)
    return LOST if any(row.is_loss for row in rows) else GOOD


def _best_unit(baseline: Baseline) -> Unit:
    """Choose a count that the baseline has. CPU time is noisy, so it is only for a baseline that has nothing else."""
    if Unit.INSTRUCTIONS in baseline.ratios and is_countable():
        return Unit.INSTRUCTIONS
    if Unit.CALLS in baseline.ratios:
        return Unit.CALLS
    return Unit.CPU if Unit.CPU in baseline.ratios else Unit.INSTRUCTIONS


def _print(baseline: Baseline, machine: Mapping[str, object], unit: Unit, rows: list[RatioRow]) -> None:
    if unit is Unit.CALLS:
        print("Cost by function calls.")
    elif unit in AGENT_LIMITS:
        print("The figures are plain counts.")
    else:
        print(f"Cost by {unit.value}, relative to the reference kernel. Startup and memory figures are plain counts.")
    print(f"Now: commit {machine.get('commit')}, {machine.get('python')}; baseline: commit {baseline.commit}.")
    if machine.get("python") != baseline.python:
        print(f"The baseline was measured on {baseline.python}: the interpreter may explain some changes.")
    print(f"\n{format_rows(rows)}\n")
    losses = [row.label for row in rows if row.is_loss]
    limits = {row.loss_max for row in rows}
    stricter = ", ".join(f"{limit:.0%} for {subject}" for subject, limit in AGENT_LIMITS.values() if limit in limits)
    exceptions = f" ({stricter})" if stricter else ""
    if losses:
        print(f"{len(losses)} of {len(rows)} are at least {LOSS_MAX:.0%} larger{exceptions}: {'; '.join(losses)}.")
    else:
        print(f"No cost has grown by {LOSS_MAX:.0%} or more{exceptions}.")
    if any(row.change is None for row in rows):
        print("Some entries are new or gone; run with --write to update the baseline.")
