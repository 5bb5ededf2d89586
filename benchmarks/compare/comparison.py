"""The state of one comparison: the machine, the products and the results so far."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import asdict
from typing import Any, TextIO

from shoal.benchmarks.compare.faults import FaultClusters
from shoal.benchmarks.compare.lifecycle import ComparisonScale, LifecycleResult
from shoal.benchmarks.compare.log_reader import ClusterBroke
from shoal.benchmarks.compare.plan import ComparisonOptions, ProductTurn
from shoal.benchmarks.compare.products.product import Product
from shoal.benchmarks.compare.summary import ComparisonSummary
from shoal.benchmarks.compare.table import format_turn
from shoal.benchmarks.progress import Progress
from shoal.simulations.machine import this_machine
from shoal.simulations.processes.private_network import why_no_network


class Comparison:
    """The results of a run, which can be displayed after each cluster finishes."""

    def __init__(
        self,
        products: Sequence[Product],
        absent: Mapping[str, str],
        command: str,
        selection: ComparisonOptions,
        scale: ComparisonScale,
    ) -> None:
        """Start with no results. `absent` has installation advice for each missing product."""
        self.machine = this_machine()
        self.command = command
        self.product_names = [product.name for product in products]
        self.versions = {product.name: product.version() for product in products}
        self.absent = absent
        self.summary = ComparisonSummary(self.product_names)
        self.notes = [f"{reason} Skipping it." for reason in absent.values()]
        """Short caveats to display with the results."""
        if reason := why_no_network():
            self.notes.append(f"Packets and bytes are not counted: {reason}, so other traffic would be included.")
        self.is_complete = False
        self._selection = selection
        self._scale = scale
        self._planned_count = 0
        self._turns: list[dict[str, Any]] = []

    def introduction(self) -> Iterator[str]:
        """Describe the machine, the products, and anything that is skipped."""
        yield self.machine.as_line()
        yield "; ".join(f"{name} {version}" for name, version in self.versions.items())
        yield from self.notes

    def carry_out(self, plan: Sequence[ProductTurn], out: TextIO) -> None:
        """Run each cluster and print its readings. A cluster that fails produces a note instead."""
        self._planned_count = len(plan)
        with closing(FaultClusters(self._scale)) as clusters:
            for number, turn in enumerate(plan, 1):
                progress = Progress(f"{number} of {len(plan)}, {turn.title}")
                try:
                    self._record(turn, turn.carry_out(self._selection, self._scale, clusters, progress.report), out)
                except ClusterBroke as error:
                    self.notes.append(f"{turn.title} failed: {error}.")
                    print(self.notes[-1], file=out, flush=True)
                if not turn.keeps_clusters:
                    clusters.close()
        self.is_complete = True

    def _record(self, turn: ProductTurn, result: LifecycleResult, out: TextIO) -> None:
        for readings in (result.readings, *result.rounds):
            self.summary.add(turn.product.name, turn.node_count, readings)
        self.notes += [f"{turn.title}: {note}." for note in result.notes]
        self._turns.append(
            {
                "kind": turn.kind,
                "product": turn.product.name,
                "node_count": turn.node_count,
                "number": turn.number,
                "readings": result.readings,
                "rounds": result.rounds,
                "notes": result.notes,
            }
        )
        if not result.rounds:  # rounds are reported as they finish
            print(format_turn(turn.title, result.readings, result.notes), file=out, flush=True)

    def as_json(self) -> dict[str, Any]:
        summary = self.summary
        return {
            "machine": self.machine.as_json(),
            "command": self.command,
            "is_complete": self.is_complete,
            "versions": self.versions,
            "absent": dict(self.absent),
            "wish": asdict(self._selection),
            "scale": asdict(self._scale),
            "lines": [line.as_json() for node_count in summary.node_counts for line in summary.lines(node_count)],
            "planned_turns": self._planned_count,
            "turns": self._turns,
            "notes": self.notes,
        }
