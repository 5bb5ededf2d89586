"""Compare the current ratios with the baseline."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from shoal.benchmarks.figure import format_columns

LOSS_MAX = 0.25
"""An increase of at least this fraction over the baseline is a regression."""
START_LOSS_MAX = 0.10
"""The limit for startup counts. Startup imports so much that even a library as large as NumPy adds only 15%."""
MEMORY_LOSS_MAX = 0.05
"""The limit for memory counts. It is about 4 MiB of heap, or 20 modules of libraries."""


@dataclass(frozen=True, slots=True)
class RatioRow:
    """The baseline and current values of a ratio. Either is None if it is missing."""

    label: str
    before: float | None
    now: float | None
    loss_max: float = LOSS_MAX

    @property
    def change(self) -> float | None:
        """The relative change: 0.25 means 25% more."""
        if self.before is None or self.now is None:
            return None
        return self.now / self.before - 1

    @property
    def is_loss(self) -> bool:
        """Whether this is a regression. An increase exactly at the threshold counts, allowing for rounding."""
        return self.change is not None and self.change >= self.loss_max - 1e-9

    @property
    def verdict(self) -> str:
        """The outcome, as shown in the table."""
        if self.before is None:
            return "new"
        if self.now is None:
            return "gone"
        return "LOSS" if self.is_loss else "ok"

    def as_json(self) -> dict[str, object]:
        return {
            "label": self.label,
            "before": self.before,
            "now": self.now,
            "change": self.change,
            "verdict": self.verdict,
        }


def compare(before: Mapping[str, float], now: Mapping[str, float], loss_max: float = LOSS_MAX) -> list[RatioRow]:
    """Return two measurements side by side, in the order of the later one; removed kernels come last."""
    labels = [*now, *(label for label in before if label not in now)]
    return [RatioRow(label, before.get(label), now.get(label), loss_max) for label in labels]


def format_rows(rows: Sequence[RatioRow]) -> str:
    """Format the rows as a table."""
    lines = [("", "baseline", "now", "change", "")]
    for row in rows:
        change = "" if row.change is None else f"{100 * row.change:+.1f} %"
        lines.append((row.label, _ratio(row.before), _ratio(row.now), change, row.verdict))
    return format_columns(lines, right=(1, 2, 3))


def _ratio(value: float | None) -> str:
    if value is None:
        return ""
    if value >= 1000:  # large counts are easier to compare without an exponent
        return f"{value:,.0f}"
    return f"{value:.4g}"
