"""A histogram with fixed buckets, for metrics."""

from bisect import bisect_left
from dataclasses import dataclass, field


@dataclass(slots=True)
class Distribution:
    """Counts of observations by bucket. The counts are not cumulative."""

    bounds: tuple[float, ...]
    """Inclusive upper bounds, ascending."""
    counts: list[int] = field(init=False)
    """One per bound, and a last one for larger values."""
    total: float = 0.0

    def __post_init__(self) -> None:
        self.counts = [0] * (len(self.bounds) + 1)

    def add(self, value: float) -> None:
        """Count one observation."""
        self.counts[bisect_left(self.bounds, value)] += 1
        self.total += value
