"""The benchmark commands behind the report, and the readings kept from the JSON output of each."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from shoal.benchmarks.compare.command import USUAL_PEERS
from shoal.benchmarks.report.results import PartResult, Reading
from shoal.protocol.error import InvalidRequest
from shoal.simulations.machine import Machine
from shoal.simulations.processes.child import start_child

Output = Mapping[str, Any]
Readings = dict[str, Reading]
PRODUCTS = {"shoal": "Shoal", "serf": "Serf", "kinship": "kinship"}
TOOLS = {"serf": "Serf", "kinship": "kinship", "consul": "Consul"}
NODE_COUNT = 20
PROPAGATION_PARTS = {count: f"propagation{count}" for count in (5, 20, 60)}


class PartFailed(Exception):
    """A benchmark did not produce a complete result."""


@dataclass(frozen=True, slots=True)
class Part:
    """One benchmark command."""

    arguments: str
    sizes: str
    """Further arguments, which `--tiny` replaces."""
    read: Callable[[Output], Readings]
    peers: str = ""
    """The products that must be installed, separated by commas."""
    is_optional: bool = False
    """Whether the pages that show it can be rendered before it has been measured."""

    def measure(self, machine: Machine, *, is_tiny: bool) -> PartResult:
        """Run the benchmark in a process of its own. Its progress goes to stderr.

        Raises:
            PartFailed: it exited with an error, or some of its measurements are missing.
        """
        output = _run([sys.executable, "-m", "shoal.benchmarks", *self._words(is_tiny=is_tiny), "--json"])
        return self.to_result(output, machine, is_tiny=is_tiny)

    def _words(self, *, is_tiny: bool) -> list[str]:
        return f"{self.arguments} {'--tiny' if is_tiny else self.sizes}".split()

    def to_result(self, output: Output, machine: Machine, *, is_tiny: bool) -> PartResult:
        """Return what is saved of the benchmark's output."""
        versions = output.get("versions", {}).items()  # what follows a tilde is Debian's revision
        tools = {TOOLS[name]: version.partition("~")[0] for name, version in versions if name in TOOLS}
        command = f"python -m benchmarks {' '.join(self._words(is_tiny=is_tiny))}"
        return PartResult(command, f"{machine.hardware}, {machine.python}", machine.commit, tools, self.read(output))


def read_run(file: Path) -> tuple[str, PartResult]:
    """Return the part and result that `discovery --agents N --json` wrote to a file.

    Raises:
        InvalidRequest: it is another file, or its run is not one that the page describes.
    """
    try:
        output = json.loads(file.read_bytes())
        name = PROPAGATION_PARTS.get(output["agents"])
        if name is None or output["is_tiny"] or output["loss_percent"]:
            sizes = ", ".join(map(str, PROPAGATION_PARTS))
            raise InvalidRequest(f"{file}: only runs without --tiny or --loss are published, at these sizes: {sizes}")
        if output["failures"]:
            raise InvalidRequest(f"{file} is from a run that failed: {'; '.join(output['failures'])}")
        return name, PARTS[name].to_result(output, Machine(**output["machine"]), is_tiny=False)
    except ValueError, KeyError, TypeError:
        raise InvalidRequest(f"{file} is not the output of `discovery --agents N --json`") from None


def _run(command: list[str]) -> Any:
    with start_child(command, subprocess.PIPE) as process:
        try:
            output = process.communicate()[0]
        except KeyboardInterrupt:
            process.send_signal(signal.SIGINT)  # so that it stops its clusters and removes its network namespaces
            process.communicate()
            raise
    if process.returncode:
        raise PartFailed(f"the benchmark exited with code {process.returncode}")
    return json.loads(output)


def _rounded(value: float) -> float:
    return float(f"{value:.5g}")


def _reading(figure: Output) -> Reading:
    low, high = (_rounded(figure[end]) if figure["low"] != figure["high"] else None for end in ("low", "high"))
    return Reading(_rounded(figure["median"]), low, high, figure["at_most"])


def _reading_with_rounds(figure: Output) -> Reading:
    reading = _reading(figure)
    return reading if reading.low is None else replace(reading, rounds=figure["sample_count"])


def _read_comparison(output: Output) -> Readings:
    if not output["turns"] or len(output["turns"]) < output["planned_turns"]:
        raise PartFailed(" ".join(output["notes"]))
    return {
        f"{product}: {line['our_key']}": _reading_with_rounds(figure)
        for line in output["lines"]
        for product, figure in line["figures"].items()
    }


def _read_figures(output: Output) -> Readings:
    return {figure["name"]: _reading(figure) for figure in output["figures"]}


def _read_micro(output: Output) -> Readings:
    subjects = output["subjects"].items()
    return {f"{subject}: {figure['name']}": _reading(figure) for subject, figures in subjects for figure in figures}


PARTS = {
    "start": Part(
        "compare --only start", f"--nodes {NODE_COUNT}", _read_comparison, peers=USUAL_PEERS, is_optional=True
    ),
    "events": Part(
        "compare --only kill --only no-grace --only restart --only leave",
        f"--nodes {NODE_COUNT}",
        _read_comparison,
        peers=USUAL_PEERS,
    ),
    "faults": Part(
        "compare --only host --only rack --only transient",
        "--nodes 100 --repetitions 1",
        _read_comparison,
        peers="serf",
        is_optional=True,
    ),
    "faults32": Part(
        "compare --only host --only rack",
        "--nodes 32 --repetitions 1",
        _read_comparison,
        peers="serf",
        is_optional=True,
    ),
    **{
        f"heal{count}": Part(
            "compare --only partition --peers serf",
            f"--nodes {count} --repetitions 3",
            _read_comparison,
            peers="serf",
            is_optional=True,
        )
        for count in (32, 100)
    },
    "rack160": Part(
        "compare --only rack --repetitions 1", "--nodes 160", _read_comparison, peers="serf", is_optional=True
    ),
    "idle": Part("compare --only idle --repetitions 1", f"--nodes {NODE_COUNT}", _read_comparison, peers=USUAL_PEERS),
    "hogs": Part("compare --peers= --hog-s 30", "", _read_comparison),
    "watch": Part("compare --peers= --only watch --repetitions 1", f"--nodes {NODE_COUNT}", _read_comparison),
    "startup": Part("startup", "", _read_figures, is_optional=True),
    "production": Part("startup --only production", "--rounds 5", _read_figures, is_optional=True),
    "messaging": Part("compare --only events", "", _read_comparison, peers="serf", is_optional=True),
    "discovery": Part("discovery --only changes --only load", "", _read_figures, is_optional=True),
    "scrape": Part("discovery --only scrape", "", _read_figures, is_optional=True),
    "limit": Part("discovery --only limit", "", _read_figures, is_optional=True),
    **{
        name: Part("discovery --product shoal --product consul", f"--agents {count}", _read_figures, is_optional=True)
        for count, name in PROPAGATION_PARTS.items()
    },
    "failover": Part("discovery --only failover", "", _read_figures, is_optional=True),
    "dns": Part("dns", "", _read_figures, is_optional=True),
    "journal": Part("journal", "", _read_figures),
    "micro": Part("micro --only receive --only handshake --only sync --only merge", "", _read_micro),
}
UNPUBLISHED = ("rack160", "propagation5", "hogs", "watch", "journal", "micro", "startup", "scrape", "failover")
"""Parts for developers. They run only when named, and their tables are printed instead of saved."""
PUBLISHED = tuple(name for name in PARTS if name not in UNPUBLISHED)
"""The parts that the pages show, which run by default."""
QUOTED = ("starved", "starved-seed", "growth", "calls", "simulator")
"""Runs that the pages quote by hand. The report does not repeat them, and only keeps a record of where they ran."""
