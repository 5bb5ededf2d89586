"""Read and write baseline files, which store the expected ratios and counts."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from math import isfinite
from pathlib import Path
from typing import Any

from shoal.benchmarks.check.measurement import Ratios, Unit
from shoal.node.process.shell import python_command, quote_path
from shoal.simulations.machine import ROOT

DEFAULT_FILE = ROOT / "benchmarks" / "baseline.json"
DIGITS = 5
"""The precision of a saved ratio."""


class BadBaseline(Exception):
    """The baseline file is unusable. The message is a single line."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """Ratios by unit, and the machine that they were measured on."""

    machine: Mapping[str, object]
    ratios: Mapping[Unit, Ratios]

    @property
    def python(self) -> str:
        """The interpreter used. Ratios vary somewhat between interpreters."""
        return str(self.machine.get("python", "an unknown Python"))

    @property
    def commit(self) -> str:
        """The commit that was measured."""
        return str(self.machine.get("commit", "unknown"))


def read_baseline(file: Path) -> Baseline:
    """Read a baseline.

    Raises:
        BadBaseline: the file is missing or damaged.
    """
    remedy = f"`{python_command()} -m shoal.benchmarks check --write --baseline {quote_path(file)}`"
    try:
        text = file.read_text(encoding="utf-8")
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not text"
        raise BadBaseline(f"No baseline in {file}: {reason}; run {remedy} to create one.") from None
    try:
        return _parse(json.loads(text))
    except (ValueError, RecursionError) as error:
        raise BadBaseline(f"The baseline {file} is damaged: {error}; run {remedy} to replace it.") from None


def write_baseline(file: Path, baseline: Baseline) -> None:
    """Write a baseline, keyed by unit and label.

    Raises:
        OSError: the file cannot be written.
    """
    ratios = {
        unit.value: {label: float(f"{ratio:.{DIGITS}g}") for label, ratio in ratios.items()}
        for unit, ratios in baseline.ratios.items()
    }
    file.write_text(json.dumps({"machine": dict(baseline.machine), "ratios": ratios}, indent=2) + "\n", "utf-8")


def _parse(data: Any) -> Baseline:
    if not isinstance(data, dict):
        raise ValueError("it is not a JSON object")
    machine, by_unit = data.get("machine"), data.get("ratios")
    if not isinstance(machine, dict) or not isinstance(by_unit, dict):
        raise ValueError("it lacks the machine or the ratios")
    ratios = {unit: _parse_ratios(unit, by_unit[unit.value]) for unit in Unit if unit.value in by_unit}
    if not ratios:
        raise ValueError("it has no ratios in a known unit")
    return Baseline(machine, ratios)


def _parse_ratios(unit: Unit, data: Any) -> Ratios:
    if not isinstance(data, dict) or not data:
        raise ValueError(f"it has no ratios of {unit.value}")
    for label, ratio in data.items():
        is_number = isinstance(ratio, int | float) and not isinstance(ratio, bool)
        if not is_number or not isfinite(ratio) or ratio <= 0:
            raise ValueError(f"the ratio of {label!r} is not a positive number")
    return {str(label): float(ratio) for label, ratio in data.items()}
