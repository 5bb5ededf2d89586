"""Extract the ratios of real clusters from the output of `compare --json` or `scale --json`."""

import json
from pathlib import Path
from typing import Any

from shoal.benchmarks.check.baseline import BadBaseline, Baseline
from shoal.benchmarks.check.measurement import Ratios, Unit
from shoal.benchmarks.compare.row import ROWS
from shoal.simulations.machine import ROOT

FILES = {Unit.CLUSTERS: ROOT / "benchmarks" / "clusters.json", Unit.GROWTH: ROOT / "benchmarks" / "growth.json"}
"""Where `--write` saves a run of each of the two commands. Git ignores them, because times depend on the machine."""
GUARDED = {row.title for row in ROWS if row.is_guarded}
GUARDED_CURVES = ("cpu", "pss", "simulator-cpu", "simulator-memory", "bytes", "packets", "last")
"""The curves that are stable from run to run."""


def read_clusters(file: Path) -> Baseline:
    """Read a run's stable ratios, relative to another product or to the theoretical values.

    Raises:
        BadBaseline: the file is not the output of either command, or has no such ratios.
    """
    try:
        data = json.loads(file.read_text(encoding="utf-8"))
        grown = "curves" in data
        ratios = _read_growth(data["curves"]) if grown else _read_comparison(data["lines"])
        machine = dict(data["machine"])
    except OSError as error:
        raise BadBaseline(f"{file} cannot be read: {error.strerror}.") from None
    except ValueError, KeyError, TypeError, AttributeError, RecursionError:
        raise BadBaseline(f"{file} is not the output of `compare --json` or `scale --json`.") from None
    if not ratios:
        need = "two cluster sizes or a crash measurement" if grown else "another product and the idle or kill stage"
        raise BadBaseline(f"{file} has no ratio to compare: the run must include {need}.")
    return Baseline(machine, {Unit.GROWTH if grown else Unit.CLUSTERS: ratios})


def _read_comparison(lines: list[dict[str, Any]]) -> Ratios:
    return {
        f"{line['title']}, {line['node_count']} nodes, beside {peer}": float(aim["ratio"])
        for line in lines
        if line["title"] in GUARDED
        for peer, aim in line["against"].items()
        if aim["ratio"]
    }


def _read_growth(curves: dict[str, dict[str, Any]]) -> Ratios:
    """Return each size's ratio to the formula, except for the size that calibrates the formula."""
    return {
        f"{curves[key]['title']}, {point['nodes']} {point['source']}": float(point["ratio"])
        for key in GUARDED_CURVES
        for point in curves[key]["points"]
        if point["ratio"] and point["formula"] != point["median"]
    }
