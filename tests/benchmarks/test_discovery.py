"""The discovery benchmark runs, and its results reach the report."""

import pytest

from shoal.benchmarks.compare.network import why_no_switch
from shoal.benchmarks.discovery import balancing, calls, output
from shoal.benchmarks.discovery.command import PREVIOUS_RELEASE, PROPAGATION_ROWS, SCRAPE_ROWS, TINY_CATALOG
from shoal.benchmarks.discovery.reads import INTERFACES, measure_reads
from shoal.benchmarks.release import trees_with_release
from shoal.benchmarks.report.parts import PARTS
from shoal.benchmarks.report.summary import render_summary
from shoal.benchmarks.report.tables import build_tables
from shoal.simulations.machine import this_machine
from tests.clients.client_process import find_program

pytestmark = [pytest.mark.long, pytest.mark.end_to_end]


def test_tiny_run_fills_the_table():
    find_program("consul")
    part = PARTS["discovery"].measure(this_machine(), is_tiny=True)
    readings = part.readings
    assert readings["shoal: watch"].at_most == pytest.approx(2.5 * readings["consul: watch"].median, rel=0.001)
    assert readings["shoal: restart"].median > 0
    assert readings["shoal: restart wrong"].median == readings["shoal: newcomer wrong"].median == 0
    assert "Reads of a service" in render_summary({"discovery": part}, "consul")
    assert "|  | Shoal | Consul |\n" in build_tables({"discovery": part})["discovery"].render("discovery")


def test_scrape_measures_the_previous_release_too():
    readings = PARTS["scrape"].measure(this_machine(), is_tiny=True).readings
    assert set(readings) == {f"{name}: {key}" for name in ("shoal", PREVIOUS_RELEASE) for key, _, _ in SCRAPE_ROWS}
    assert readings["shoal: 20 services largest size"].median > readings["shoal: 20 services smallest size"].median


def test_reads_cover_every_interface_of_both_trees(tmp_path):
    trees = trees_with_release(PREVIOUS_RELEASE, tmp_path)
    samples = measure_reads(tmp_path / "reads", trees, TINY_CATALOG, 1)
    expected = {f"{interface} {kind}" for interface in INTERFACES for kind in ("first", "again")}
    assert {name: set(own) for name, own in samples.items()} == dict.fromkeys(trees, expected)


def test_output_compares_cpu_and_traffic_with_the_release(tmp_path):
    if reason := why_no_switch():
        pytest.skip(reason)
    trees = trees_with_release(PREVIOUS_RELEASE, tmp_path)
    figures = {one.name: one.median for one in output.measure_output(tmp_path, trees, output.TINY_SCALE)}
    assert set(figures) == {f"{name}: {key}" for name in trees for key, _ in output.ROWS}
    assert all(value > 0 for value in figures.values())


def test_calls_cover_every_stage(tmp_path):
    if reason := why_no_switch():
        pytest.skip(reason)
    figures = {one.name: one.median for one in calls.measure_calls(tmp_path / "calls", 3, 0, calls.TINY_SCALE)}
    for stage in ("rolling restart", "kill -9", "agent restarts"):
        assert figures[f"{stage}: GETs"] >= calls.TINY_SCALE.get_count
        assert figures[f"{stage}: GETs that failed"] == 0
    assert figures["POSTs that arrived twice"] == figures["power cut: failures without a connection"] == 0


def test_balancing_measures_both_cases_beside_both_baselines(tmp_path):
    trees = trees_with_release(PREVIOUS_RELEASE, tmp_path)
    measured = balancing.measure_balancing(tmp_path, trees, PREVIOUS_RELEASE, balancing.TINY_DURATION_S)
    figures = {one.name: one.median for one in measured}
    for name in (balancing.RANDOM, *trees):
        assert figures[f"slow route, {name}: most of any 100 to one server"] >= 25
        assert figures[f"hung server, {name}: requests that failed"] > 0


def test_propagation_measures_every_row_of_both_products():
    find_program("consul")
    if reason := why_no_switch():
        pytest.skip(reason)
    readings = PARTS["propagation5"].measure(this_machine(), is_tiny=True).readings
    expected = {f"{name}: {key}" for name in ("shoal", "consul") for key, _, _ in PROPAGATION_ROWS}
    assert set(readings) == expected - {"consul: deploy syncs"}
    assert readings["shoal: burst"].at_most == pytest.approx(3 * readings["consul: burst"].median, rel=0.001)
