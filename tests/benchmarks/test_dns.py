"""The DNS benchmark runs, and its results reach the report."""

import pytest

from shoal.benchmarks.report.parts import PARTS
from shoal.benchmarks.report.summary import render_summary
from shoal.benchmarks.report.tables import build_tables
from shoal.simulations.machine import this_machine
from tests.clients.client_process import find_program


@pytest.mark.long
@pytest.mark.end_to_end
def test_tiny_run_fills_the_table():
    find_program("consul")
    find_program("dnsperf")
    part = PARTS["dns"].measure(this_machine(), is_tiny=True)
    for case, ratio in {"A 3": 1, "SRV 3": 1, "A 200": 0.2, "SRV 200": 0.2, "forward": 1.5}.items():
        ours, theirs = part.readings[f"shoal: {case}"], part.readings[f"consul: {case}"]
        assert ours.median > 0
        assert ours.at_most == pytest.approx(ratio * theirs.median, rel=0.001)
    assert part.readings["shoal: flood rate"].median > 0
    assert "CPU per DNS query" in render_summary({"dns": part}, "consul")
    assert part.command in build_tables({"dns": part})["dns"].render("dns")
