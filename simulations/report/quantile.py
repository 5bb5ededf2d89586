"""Quantiles and distributions of plain lists of numbers."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil


def quantile(ordered: Sequence[float], share: float) -> float:
    """Return a quantile of a sorted, non-empty list.

    The result is always a sample (type 1 of Hyndman and Fan, 1996), so it lies on a step of the ECDF.
    """
    rank = ceil(round(share * len(ordered), 9))  # 0.99 * 100 may be a hair above 99
    return ordered[max(rank, 1) - 1]


@dataclass(frozen=True, slots=True)
class Spread:
    """The quantiles of a distribution that are shown."""

    count: int
    least: float
    p1: float
    p25: float
    median: float
    p75: float
    p99: float
    most: float


def measure_spread(values: Sequence[float]) -> Spread | None:
    """Summarize a distribution, or return None if it is empty."""
    if not values:
        return None
    ordered = sorted(values)
    return Spread(
        count=len(ordered),
        least=ordered[0],
        p1=quantile(ordered, 0.01),
        p25=quantile(ordered, 0.25),
        median=quantile(ordered, 0.5),
        p75=quantile(ordered, 0.75),
        p99=quantile(ordered, 0.99),
        most=ordered[-1],
    )


def draw_ecdf(values: Sequence[float], points_max: int) -> tuple[list[float], list[float]]:
    """Return the steps of the ECDF as (value, cumulative fraction) pairs.

    Larger inputs are downsampled evenly by rank to `points_max`, keeping the minimum and the maximum.
    """
    ordered = sorted(values)
    last = len(ordered) - 1
    ranks = range(len(ordered))
    chosen = ranks if len(ordered) <= points_max else sorted({i * last // (points_max - 1) for i in range(points_max)})
    return [ordered[rank] for rank in chosen], [(rank + 1) / len(ordered) for rank in chosen]
