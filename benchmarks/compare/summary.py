"""Summarize a run's readings: medians, spreads, ratios, and whether each target is met."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from shoal.benchmarks.compare.row import NO_GRACE, ROWS, Row
from shoal.benchmarks.figure import Figure, figure

OURS = "shoal"


@dataclass(frozen=True, slots=True)
class AimResult:
    """Our figure compared with a peer's."""

    ratio: float | None
    """Shoal / peer; None for counts, and where the peer's is 0."""
    aim: str
    """The target, such as "<= 0.8", or empty if there is none."""
    is_met: bool | None
    """None if there is no target."""

    def as_json(self) -> dict[str, Any]:
        return {"ratio": self.ratio, "aim": self.aim, "is_met": self.is_met}


@dataclass(frozen=True, slots=True)
class Line:
    """One row for one size of cluster."""

    row: Row
    node_count: int
    figures: Mapping[str, Figure]
    """Keyed by product. For a count, the median field holds the sum."""
    samples: Mapping[str, Sequence[float]]
    aims: Mapping[str, AimResult]
    """By peer."""

    def as_json(self) -> dict[str, Any]:
        return {
            "key": self.row.key,
            "our_key": self.row.our_key,
            "title": self.row.title,
            "unit": self.row.unit,
            "stage": self.row.stage,
            "is_count": self.row.is_count,
            "node_count": self.node_count,
            "figures": {product: one.as_json() for product, one in self.figures.items()},
            "samples": {product: list(samples) for product, samples in self.samples.items()},
            "against": {peer: aim.as_json() for peer, aim in self.aims.items()},
        }


class ComparisonSummary:
    """Readings by product and size of cluster."""

    def __init__(self, products: Sequence[str]) -> None:
        self._products = products
        self._samples: dict[tuple[str, int], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))

    def add(self, product: str, node_count: int, readings: Mapping[str, float]) -> None:
        """Add the readings of one cluster."""
        for key, value in readings.items():
            self._samples[product, node_count][key].append(value)

    @property
    def node_counts(self) -> list[int]:
        """The measured cluster sizes, in ascending order."""
        return sorted({node_count for _, node_count in self._samples})

    def lines(self, node_count: int) -> list[Line]:
        """Return the rows that have measurements, in display order."""
        return [line for row in ROWS if (line := self._line(row, node_count)).figures]

    def _line(self, row: Row, node_count: int) -> Line:
        samples = {
            product: values
            for product in self._products
            if (values := self._values(product, node_count, row.our_key if product == OURS else row.key))
        }
        if (row.stage == "plain" and {*samples} == {OURS}) or (row.stage == NO_GRACE and OURS not in samples):
            samples = {}  # nothing to compare with
        figures = {product: _figure(row, values) for product, values in samples.items()}
        aims = {
            peer: compare(row, node_count, peer, figures[OURS], figures[peer])
            for peer in figures
            if peer != OURS and OURS in figures
        }
        return Line(row, node_count, figures, samples, aims)

    def _values(self, product: str, node_count: int, key: str) -> list[float]:
        return self._samples.get((product, node_count), {}).get(key, [])


def _figure(row: Row, samples: Sequence[float]) -> Figure:
    if row.is_worst:
        return figure(row.title, row.unit, [max(samples)])
    if not row.is_count:
        # Quartiles would hide the one slow round in twenty, which is the one that an operator remembers.
        return replace(figure(row.title, row.unit, samples), low=min(samples), high=max(samples))
    total = sum(samples)
    return Figure(row.title, row.unit, total, total, total, len(samples))


def compare(row: Row, node_count: int, peer: str, ours: Figure, theirs: Figure) -> AimResult:
    """Compare our figure with a peer's."""
    if row.is_count:
        if row.is_to_be_none:
            return AimResult(None, "0, and no more", ours.median == 0 and ours.median <= theirs.median)
        return (
            AimResult(None, "no more", ours.median <= theirs.median)
            if row.is_to_be_no_more
            else AimResult(None, "", None)
        )
    ratio = ours.median / theirs.median if theirs.median else None
    at_most = row.at_most.get(peer)
    has_ratio_targets = not row.node_counts or node_count in row.node_counts
    if at_most is not None and ratio is not None and has_ratio_targets:
        return AimResult(ratio, f"<= {at_most:g}", ratio <= at_most)
    if row.limit is not None:
        aim = f"Shoal {'>=' if row.is_percentage else '<='} {row.limit:g} {row.unit}".strip()
        return AimResult(ratio, aim, row.is_within_limit(ours.median))
    return AimResult(ratio, "", None)
