"""The comparison shows a rare slow round."""

from shoal.benchmarks.compare.summary import ComparisonSummary
from shoal.benchmarks.compare.table import format_table


def test_table_has_the_worst_round_beside_the_median():
    summary = ComparisonSummary(["shoal"])
    for time_s in [7.0] * 19 + [18.0]:
        summary.add("shoal", 20, {"rack_last": time_s})
    assert "7 [7 .. 18]" in format_table(20, summary.lines(20), ["shoal"])
