"""Record how late each of a node's timers fires."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from statistics import quantiles

from shoal.benchmarks.figure import Figure, figure
from shoal.protocol.distribution import Distribution


@dataclass(slots=True)
class RecordingLateness(Distribution):
    """Keeps every sample in addition to the histogram."""

    samples: list[float] = field(default_factory=list)
    """Seconds."""

    def add(self, late_s: float) -> None:
        """Count one timer."""
        Distribution.add(self, late_s)
        self.samples.append(max(0.0, late_s))


def lateness_figures(samples: Sequence[float]) -> Iterator[Figure]:
    """Return the median, p99 and maximum of samples in seconds. Fewer than two samples give no figures."""
    if len(samples) < 2:
        return
    late_ms = sorted(1e3 * late for late in samples)
    cuts = quantiles(late_ms, n=100, method="inclusive")
    note = f"of {len(late_ms)} timers"
    yield figure("timer lateness, median", "ms", [cuts[49]], note=note)
    yield figure("timer lateness, 99th percentile", "ms", [cuts[98]], note=note)
    yield figure("timer lateness, largest", "ms", [late_ms[-1]], note=note)
