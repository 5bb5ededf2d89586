"""Summaries of readings: medians, ratios and targets."""

import pytest

from shoal.benchmarks.compare.lifecycle import STAGES
from shoal.benchmarks.compare.row import EVENTS, FAULTS, HOG, NO_GRACE, OVERLOAD, ROWS, STARTS, WATCH, Row
from shoal.benchmarks.compare.summary import ComparisonSummary, Line, compare
from shoal.benchmarks.compare.table import format_table
from shoal.benchmarks.figure import figure

PRODUCTS = ["shoal", "serf"]


def _line(summary: ComparisonSummary, node_count: int, title: str) -> Line:
    return next(line for line in summary.lines(node_count) if line.row.title == title)


def test_a_row_has_medians_and_the_ratio_to_each_peer() -> None:
    summary = ComparisonSummary(PRODUCTS)
    for ours, theirs in ((0.2, 1.0), (0.5, 1.0), (0.3, 2.0)):
        summary.add("shoal", 20, {"bytes": ours, "cpu_off": 0.1})
        summary.add("serf", 20, {"bytes": theirs, "cpu": theirs})
    line = _line(summary, 20, "idle IP bytes per node, all encrypted")
    assert (line.figures["shoal"].median, line.figures["serf"].median) == (0.3, 1.0)
    aim = line.aims["serf"]
    assert (aim.ratio, aim.aim, aim.is_met) == (0.3, "<= 1", True)
    assert _line(summary, 20, "idle CPU per node, our HTTP off").aims["serf"].ratio == pytest.approx(0.1)


def test_target_applies_only_to_its_cluster_sizes() -> None:
    row = next(row for row in ROWS if row.key == "kill_first")
    ours, theirs = figure("x", "s", [9.0]), figure("x", "s", [10.0])
    assert compare(row, 20, "serf", ours, theirs).is_met is False
    assert compare(row, 5, "serf", ours, theirs).is_met is None
    assert compare(row, 5, "serf", ours, theirs).ratio == pytest.approx(0.9)


@pytest.mark.parametrize(("ours", "theirs", "is_met"), [(0, 0, True), (0, 3, True), (1, 3, False)])
def test_counts_are_summed_and_must_be_zero(ours: float, theirs: float, is_met: bool) -> None:
    summary = ComparisonSummary(PRODUCTS)
    summary.add("shoal", 20, {"hog_failed": 0.0})
    summary.add("shoal", 20, {"hog_failed": float(ours)})
    summary.add("serf", 20, {"hog_failed": float(theirs)})
    line = _line(summary, 20, "under CPU load: nodes declared failed")
    assert line.figures["shoal"].median == ours
    assert (line.aims["serf"].ratio, line.aims["serf"].is_met) == (None, is_met)


def test_one_late_survivor_misses_the_spread_target() -> None:
    summary = ComparisonSummary(PRODUCTS)
    for product in PRODUCTS:
        for spread_s in (0.5, 14.0, 0.6):
            summary.add(product, 100, {"host_spread": spread_s})
    [line] = summary.lines(100)
    assert (line.figures["shoal"].median, line.aims["serf"].is_met) == (14.0, False)


def test_ratio_to_zero_is_undefined() -> None:
    row = Row("x", "x", "s", "idle", at_most={"serf": 1.0})
    assert compare(row, 5, "serf", figure("x", "s", [1.0]), figure("x", "s", [0.0])).is_met is None


def test_plain_rows_use_shoals_encrypted_traffic_and_need_a_peer() -> None:
    """Shoal always encrypts, so without a peer the row would be a duplicate."""
    title = "idle IP bytes per node, only ours encrypted"
    summary = ComparisonSummary(PRODUCTS)
    summary.add("shoal", 5, {"bytes": 200.0})
    assert title not in [line.row.title for line in summary.lines(5)]
    summary.add("serf", 5, {"plain_bytes": 100.0})
    assert _line(summary, 5, title).aims["serf"].ratio == 2.0


def test_rows_have_valid_stages_and_unique_titles() -> None:
    assert {row.stage for row in ROWS} == {*STAGES, *FAULTS, *OVERLOAD, EVENTS, NO_GRACE, WATCH, STARTS, HOG}
    assert len({row.title for row in ROWS}) == len(ROWS)


def test_table_has_a_column_for_each_product_and_marks_what_is_missing() -> None:
    """A missing figure is shown as a dash, and a missed target is marked."""
    summary = ComparisonSummary(PRODUCTS)
    summary.add("shoal", 20, {"kill_first": 10.0, "start": 0.2})
    summary.add("serf", 20, {"kill_first": 10.0})
    lines = format_table(20, summary.lines(20), PRODUCTS).splitlines()
    assert lines[0].split() == ["N", "=", "20", "shoal", "serf", "ratio,", "target"]
    assert lines[1].split()[-3:] == ["0.2", "-", "-"]
    assert lines[2].endswith("1 <= 0.8: MISSED")
