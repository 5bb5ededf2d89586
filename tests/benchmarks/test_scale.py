"""The scale benchmark: formulas, points, reports and a smoke test."""

import json
import math
import sys
from pathlib import Path
from unittest.mock import Mock

import click
import pytest

from shoal.benchmarks.arguments import NodeCounts
from shoal.benchmarks.command import main
from shoal.benchmarks.figure import figure
from shoal.benchmarks.progress import Progress
from shoal.benchmarks.scale import command, formula, real, simulated
from shoal.benchmarks.scale.memory_check import decode_available_mib, explain_refusal, real_need_mib, simulated_need_mib
from shoal.benchmarks.scale.page import write_page
from shoal.benchmarks.scale.quantities import BY_KEY, CURVES, SETTINGS, Extent, Growth, Point, Source
from shoal.benchmarks.scale.table import format_growth, format_row
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Packet, Ping
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.support.effort import long_cases

SIZES = NodeCounts(3, 500, may_be_none=True)
SIMULATED_ONLY = {"simulator-cpu", "simulator-memory", "last-no-grace"}
REAL_ONLY = {"cpu", "rss", "pss"}


def _point(key: str, source: Source, nodes: int, *samples: float) -> Point:
    return Point(BY_KEY[key], source, nodes, figure(key, "", samples))


def _growth() -> Growth:
    growth = Growth()
    for point in (
        _point("cpu", "real", 5, 1.0),
        _point("cpu", "real", 20, 1.5),
        _point("simulator-memory", "simulated", 100, 50.0),
        _point("simulator-memory", "simulated", 1_000, 6.0),
        _point("suspicion", "real", 5, 1.0, 2.0, 3.0),
        _point("suspicion", "simulated", 1_000, 1.6),
    ):
        growth.add(point)
    return growth


# --- formulas -----------------------------------------------------------------------------------


def test_first_suspicion_approaches_swims_limit() -> None:
    """With two members it is one interval, with very many e/(e-1), and it grows in between."""
    times = [formula.first_suspicion_s(nodes, SETTINGS) for nodes in (2, 3, 5, 20, 100_000)]
    assert times[0] == 1.0
    assert times == sorted(times)
    assert times[-1] == pytest.approx(math.e / (math.e - 1), abs=1e-4)


@pytest.mark.parametrize(("nodes", "suspicion_s"), [(3, 4.0), (10, 4.0), (100, 8.0), (10_000, 16.0)])
def test_verdict_follows_after_the_minimum_suspicion_timeout(nodes: int, suspicion_s: float) -> None:
    """Alpha times the decimal logarithm, at least 1, in probe intervals."""
    waited_s = formula.first_verdict_s(nodes, SETTINGS) - formula.first_suspicion_s(nodes, SETTINGS)
    assert waited_s == pytest.approx(suspicion_s)


def test_last_verdict_is_a_dissemination_later() -> None:
    """At 1,000 members the last failure comes 2 ln 1000 / 3 gossip rounds of 0.2 s after the first."""
    spread_s = formula.last_verdict_s(1_000, SETTINGS) - formula.first_verdict_s(1_000, SETTINGS)
    assert spread_s == pytest.approx(0.9210, abs=1e-4)
    assert formula.dissemination_s(1_000, SETTINGS) == pytest.approx(spread_s)


def test_idle_bytes_do_not_grow_with_cluster_size() -> None:
    """Probe traffic is constant, and syncs become less frequent as the cluster grows."""
    per_s = [formula.idle_bytes_per_s(nodes, SETTINGS) for nodes in (5, 50, 1_000, 10_000)]
    assert per_s == sorted(per_s, reverse=True)
    assert per_s[-1] == pytest.approx(213 * 2 / 3 + 97 + formula.SYNC_SIZE / 3_000)
    assert formula.idle_packets_per_s(5, SETTINGS) == pytest.approx(7 / 3 + 0.06)
    assert formula.idle_packets_per_s(5, Settings.wan()) == pytest.approx(7 / 15 + 18 / 600)


def test_datagram_size_includes_all_headers() -> None:
    """A ping's datagram has 28 bytes of IP and UDP, 66 of the seal, and 8 of the ping."""
    assert formula.datagram_size(Packet((Ping(2**32 - 1),))) == 102


@pytest.mark.slow
def test_wire_counter_matches_the_idle_traffic_formula() -> None:
    """Two idle members send only heartbeats, pings, acks and syncs of identical views."""
    world, wire, lasts_s = World(1, SETTINGS, transport=ObjectTransport), simulated.WireCounter(), 1_800.0
    world.watch(wire, routine=True)
    nodes = world.settled(2)
    world.run(lasts_s)
    syncs = sum(node.engine.counters.syncs for node in nodes)
    probe_count = sum(node.engine.counters.probes for node in nodes)
    heartbeat_count = sum(node.sent for node in nodes) - 2 * probe_count
    streams_size = wire.bytes - probe_count * 213 - heartbeat_count * 97
    assert syncs > 10
    assert streams_size / syncs == pytest.approx(formula.SYNC_SIZE, rel=0.03)


# --- curves -------------------------------------------------------------------------------------


def test_curve_without_formula_is_calibrated_to_its_smallest_size() -> None:
    growth = _growth()
    assert [row.expected for row in growth.rows(BY_KEY["cpu"])] == [1.0, 1.0]
    assert [row.ratio for row in growth.rows(BY_KEY["cpu"])] == [1.0, 1.5]
    assert [row.expected for row in growth.rows(BY_KEY["simulator-memory"])] == [50.0, 5.0]


def test_real_points_come_before_simulated_ones() -> None:
    growth = Growth()
    for source, nodes in (("simulated", 1_000), ("real", 20), ("simulated", 100), ("real", 5)):
        growth.add(_point("change", source, nodes, 0.5))  # type: ignore[arg-type]
    order = [(row.point.source, row.point.nodes) for row in growth.rows(BY_KEY["change"])]
    assert order == [("real", 5), ("real", 20), ("simulated", 100), ("simulated", 1_000)]


def test_table_has_formula_and_ratio() -> None:
    text = format_growth(_growth())
    assert "formula: probe interval / (1 - (1 - 1/(n-1))^(n-1))" in text
    assert "kill -9 to the first verdict" not in text
    lines = [line.split() for line in text.splitlines()]
    assert ["nodes", "measured", "spread", "formula", "ratio"] in lines
    assert ["real", "5", "2.00", "1.00", "to", "3.00", "of", "3", "1.46", "1.37"] in lines
    assert ["simulated", "1,000", "6.00", "5.00", "1.20"] in lines


def test_row_is_formatted_in_one_line() -> None:
    said = format_row(Growth().add(_point("bytes", "real", 5, 244.7)))
    assert "\n" not in said
    assert said.startswith("real      N = 5")
    assert said.endswith("formula       245, ratio 1.00")


# --- pages --------------------------------------------------------------------------------------


@pytest.mark.slow
def test_page_draws_each_measured_curve(tmp_path: Path) -> None:
    """Each curve has a plot and a table. The page names the machine and fetches nothing."""
    path = tmp_path / "growth.html"
    assert write_page(path, _growth(), {"Machine": "two <cores>"}) == ""
    page = path.read_text()
    assert page.count("<svg") == page.count("<table") == page.count("<h2") == 3
    assert "two &lt;cores&gt;" in page
    assert "://" not in page


def test_page_without_matplotlib_has_tables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The message says what is missing, and how to get it."""
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    path = tmp_path / "growth.html"
    assert "pip install" in write_page(path, _growth(), {})
    page = path.read_text()
    assert page.count("<table") == 3
    assert "<svg" not in page


# --- what readings come from --------------------------------------------------------------------


def test_available_memory_is_read_in_mib() -> None:
    assert decode_available_mib("MemTotal: 9 kB\nMemAvailable:    2048 kB\n") == 2.0
    with pytest.raises(LookupError):
        decode_available_mib("MemTotal: 9 kB\n")


def test_insufficient_memory_is_explained() -> None:
    """200 processes need 6,000 MiB, and 10% of the free memory is reserved."""
    assert explain_refusal("they", real_need_mib(200), 6_700.0) == ""
    assert explain_refusal("they", real_need_mib(200), None) == ""
    assert "need about 6,000 MiB, but 6,600 MiB are free" in explain_refusal("they", real_need_mib(200), 6_600.0)
    assert simulated_need_mib(10_000) == pytest.approx(1_330)


# --- the command --------------------------------------------------------------------------------


def test_node_counts_are_sorted() -> None:
    """Duplicates are dropped, and `none` is an empty list."""
    assert SIZES.convert("50,5,5", None, None) == (5, 50)
    assert SIZES.convert("none", None, None) == ()


@pytest.mark.parametrize("text", ["", "5,", "2", "501", "-5", "5.0", "five", "\u0665"])
def test_invalid_node_counts_are_rejected(text: str) -> None:
    with pytest.raises(click.BadParameter):
        SIZES.convert(text, None, None)


@pytest.mark.parametrize("text", ["0", "-1", "3601", "nan", "long"])
def test_invalid_settling_time_is_rejected(text: str) -> None:
    assert main(["scale", "--tiny", "--settle-s", text]) == 2


def test_false_suspicions_are_split_at_convergence() -> None:
    """Suspicions of a member that was later killed are excluded."""
    cluster = Mock(real.RealCluster)
    times: dict[str, list[float]] = {"member-suspect": [], "member-failed": []}
    cluster.false_times = times.__getitem__
    assert real._count_false(cluster, 20.0) == ""
    times["member-suspect"] = [10.0, 12.0, 30.0]
    assert real._count_false(cluster, 20.0) == ("false suspicions: 2 during startup, 1 later; false failures: 0")


def test_sizes_that_exceed_memory_are_skipped_with_exit_code_1(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(command, "free_memory_mib", lambda: 90.0)
    assert main(["scale", "--nodes", "3", "--simulated", "1000"]) == 1
    said = capsys.readouterr().err
    assert "3 processes: skipped: they need about 90 MiB, but 90 MiB are free" in said
    assert "1,000 simulated nodes: skipped: they need about 160 MiB" in said


@pytest.mark.slow
def test_simulated_cluster_measures_all_its_curves() -> None:
    found = dict(simulated.measure(8, Extent.tiny(), Progress("8 simulated nodes")))
    assert set(found) == {curve.key for curve in CURVES} - REAL_ONLY
    del found["simulator-memory"]  # eight nodes may fit in pages that are already allocated
    assert all(one.median > 0 for one in found.values())
    assert found["suspicion"].median < found["first"].median <= found["last"].median
    assert found["last-no-grace"].median < found["first"].median


@pytest.mark.end_to_end
@pytest.mark.parametrize("real", ["3", *long_cases("3,4")])
def test_tiny_run_gives_every_curve(real: str, capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    """Runs real processes and simulated clusters of 20 and 40, and writes the report."""
    path = tmp_path / "growth.html"
    assert main(["scale", "--tiny", "--nodes", real, "--json", "--html", str(path)]) == 0
    answer = capsys.readouterr()
    report = json.loads(answer.out)
    assert report["is_tiny"] is True
    for key, curve in report["curves"].items():
        sizes = [(point["source"], point["nodes"]) for point in curve["points"]]
        wanted = [("real", int(size)) for size in real.split(",")] * (key not in SIMULATED_ONLY)
        wanted += [("simulated", 20), ("simulated", 40)] * (key not in REAL_ONLY)
        assert sizes == wanted, key
        for point in curve["points"]:
            assert point["median"] > 0, (key, point)
            assert point["formula"] > 0, (key, point)
    assert "kill -9 to the first verdict" in answer.err
    assert path.read_text().count("<svg") == len(CURVES)
