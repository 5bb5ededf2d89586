"""The figures of timer lateness."""

from shoal.benchmarks.lateness import RecordingLateness, lateness_figures
from shoal.node.transport.driver import LATENESS_BUCKETS_S


def test_lateness_figures_of_samples() -> None:
    """Median, 99th percentile and largest, in milliseconds; an early timer is on time."""
    lateness = RecordingLateness(LATENESS_BUCKETS_S)
    for late_s in [-0.001, *[0.002] * 99, 0.5]:
        lateness.add(late_s)
    assert [one.median for one in lateness_figures(lateness.samples)] == [2.0, 2.0, 500.0]
    assert sum(lateness.counts) == 101
    assert list(lateness_figures([0.1])) == []
