"""`python -m benchmarks report` keeps the pages in step with the saved results."""

import json
import shutil
from html import escape

import pytest

from shoal.benchmarks import startup
from shoal.benchmarks.command import main
from shoal.benchmarks.compare.summary import ComparisonSummary
from shoal.benchmarks.report import command, parts
from shoal.benchmarks.report.chart import describe_chart
from shoal.benchmarks.report.pages import BLOCK, CHART_FILE, PAGES, render_blocks, render_page
from shoal.benchmarks.report.results import RESULTS_FILE, PartResult, Reading, read_results, write_results
from shoal.benchmarks.report.summary import HEADLINES, SUMMARIES, render_headlines, render_summary
from shoal.benchmarks.report.tables import missed_targets
from shoal.simulations.machine import ROOT, Machine
from tests.support.generated import REGENERATE

PING = "a ping, answered by a sealed ack"


@pytest.fixture
def checkout(tmp_path, monkeypatch):
    """A copy of the files that the command writes."""
    for name in command.OUTPUTS:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    monkeypatch.setattr(command, "ROOT", tmp_path)
    return tmp_path


def test_pages_show_the_saved_results():
    results = read_results(ROOT)
    pages = [(ROOT / name).read_text() for name in PAGES]
    assert [render_page(page, results) for page in pages] == pages, REGENERATE
    assert {name for page in pages for _, name in BLOCK.findall(page)} == set(render_blocks(results))
    assert escape(describe_chart(results)) in (ROOT / CHART_FILE).read_text()
    assert not any("--tiny" in part.command for part in results.values())


@pytest.mark.parametrize(("sent", "is_missed"), [(400, False), (440, True)])
def test_ratio_above_its_target_is_listed_as_missed(sent, is_missed):
    misses = missed_targets({"idle": make_part({"shoal: bytes": sent, "serf: bytes": 400})})
    assert misses == ["idle: Bytes sent: 1.10 times Serf's; the target ratio is 1."] * is_missed


@pytest.mark.parametrize(
    ("key", "value", "is_missed"),
    [
        ("burst_delivered", 100, False),
        ("burst_delivered", 99.9, True),
        ("burst_time", 9, False),
        ("burst_time", 11, True),
    ],
)
def test_absolute_target_of_the_events_stage_applies_to_shoal_only(key, value, is_missed):
    readings = {f"shoal: {key}": Reading(value), f"serf: {key}": Reading(30)}
    misses = missed_targets({"messaging": PartResult("command", "machine", "commit", {}, readings)})
    assert ["Burst" in miss for miss in misses] == [True] * is_missed


@pytest.mark.parametrize(
    ("part", "ours", "theirs", "is_missed"),
    [
        ("events", {"shoal: no_grace_last": 0.3}, {"serf: no_grace_last": 7}, False),
        ("events", {"shoal: no_grace_last": 0.4}, {"serf: no_grace_last": 7}, True),
        ("events", {"shoal: kill_suspect": 0.06}, {}, True),
        ("faults", {"shoal: rack_last": 8}, {"serf: rack_last": 16}, False),
        ("faults", {"shoal: rack_last": 9}, {"serf: rack_last": 16}, True),
        ("faults", {"shoal: freeze_failed": 0}, {"serf: freeze_failed": 15}, False),
        ("faults", {"shoal: freeze_failed": 1}, {"serf: freeze_failed": 15}, True),
        ("faults", {"shoal: rack_packets": 251}, {"serf: rack_packets": 250}, True),
        ("heal100", {"shoal: partition_heal": 7}, {"serf: partition_heal": 3}, False),
        ("heal32", {"shoal: partition_heal": 9}, {"serf: partition_heal": 30}, True),
        ("faults32", {"shoal: rack_last": 9}, {"serf: rack_last": 16}, False),
        ("rack160", {"shoal: rack_last": 15}, {"serf: rack_last": 16}, False),
        ("rack160", {"shoal: rack_last": 17}, {"serf: rack_last": 16}, True),
        ("hogs", {"shoal: hog_failed": 0}, {}, False),
        ("hogs", {"shoal: hog_failed": 1}, {}, True),
        ("startup", {"shoal: agent": 0.4}, {}, False),
    ],
)
def test_detection_targets(part, ours, theirs, is_missed):
    readings = {key: Reading(value) for key, value in (ours | theirs).items()}
    assert len(missed_targets({part: PartResult("command", "machine", "commit", {}, readings)})) == is_missed


def make_part(readings: dict[str, float], **tools: str) -> PartResult:
    return PartResult("command", "machine", "commit", tools, {key: Reading(value) for key, value in readings.items()})


def test_headlines_leave_out_unmeasured_rows_and_mark_unmeasured_products() -> None:
    results = {
        "faults32": make_part({"shoal: host_last": 5.5, "serf: host_last": 10}, Serf="1.2"),
        "propagation60": make_part({"shoal: burst": 2, "consul: burst": 1}, Consul="3.4"),
        "dns": make_part({"consul: A 3": 90}),
    }
    head, _, host, outage, burst = render_headlines(results).splitlines()
    assert head.endswith("| Shoal | Serf 1.2 | Consul 3.4 |")
    assert host.endswith("| 5.50 s | 10.0 s | - |")
    assert outage.endswith("32 (computed, not measured) | 4.85 s | 7.02 s | - |")
    assert burst.endswith("† | 2.00 s | - | 1.00 s |")


def test_headline_for_memory_shows_a_production_host() -> None:
    results = {"idle": make_part({"shoal: rss_http": 60, "serf: rss_http": 15})}
    assert "MiB" not in render_headlines(results)
    results["production"] = make_part({"shoal: host": 90, "0.1.0: host": 99})
    assert render_headlines(results).endswith("| 90.0 MiB | 15.0 MiB | - |\n")
    results["propagation20"] = make_part({"shoal: memory": 55, "consul: memory": 40})
    assert render_headlines(results).endswith("| 90.0 MiB | 15.0 MiB | 40.0 MiB |\n")


def test_every_headline_is_measured_and_repeats_a_row_of_a_summary() -> None:
    table = render_headlines(read_results(ROOT))
    assert all(f"| {headline.row.label}" in table for headline in HEADLINES)
    summarized = {(row.part, row.key): row for rows in SUMMARIES.values() for row in rows}
    units = {source: row.unit for source, row in summarized.items()}
    units |= {("production", key): unit for key, _, unit in startup.ROWS}
    for row, elsewhere in HEADLINES:
        original = summarized[row.part, row.key]
        assert row._replace(label=original.label) == original
        assert all(units[source] == row.unit for source in elsewhere.values())


@pytest.mark.slow
def test_skipped_comparison_is_not_saved(checkout, monkeypatch):
    monkeypatch.setattr(parts, "_run", lambda _: {"turns": [], "planned_turns": 0, "lines": [], "notes": ["no nft"]})
    before = read_results(checkout)
    assert main(["report", "--only", "hogs"]) == 1
    assert read_results(checkout) == before


@pytest.mark.slow
def test_failed_part_keeps_its_results_while_the_others_are_saved(checkout, monkeypatch, capsys):
    def run(words):
        if "idle" in words:  # it ended before its second turn
            return {"turns": [{}], "planned_turns": 2, "lines": [], "notes": ["a node exited"]}
        figure = {"median": 77.7, "low": 70, "high": 80, "at_most": 45}
        return {"figures": [figure | {"name": f"{name}: A 3"} for name in ("shoal", "consul")]}

    monkeypatch.setattr(parts, "_run", run)
    monkeypatch.setattr(command, "_check_peers", lambda _: None)
    before = read_results(checkout)
    assert main(["report", "--only", "idle", "--only", "dns"]) == 1
    printed = capsys.readouterr()
    assert "--only idle" in printed.err
    assert "Missed in dns: CPU per A query" in printed.out
    assert printed.out.count("Missed in ") == printed.out.count("Missed in dns")
    after = read_results(checkout)
    assert after.pop("dns").readings == dict.fromkeys(["shoal: A 3", "consul: A 3"], Reading(77.7, 70, 80, 45))
    assert after == {name: part for name, part in before.items() if name != "dns"}
    assert "| 77.7 µs (70.0 to 80.0) |" in (checkout / PAGES[0]).read_text()


@pytest.mark.slow
def test_rendering_reports_no_missed_target_because_it_measures_nothing(checkout, capsys):
    results = read_results(checkout)
    results["faults"].readings["shoal: freeze_failed"] = Reading(1)
    write_results(checkout, results)
    assert missed_targets(results)
    assert main(["report", "--render"]) == 0
    assert len(capsys.readouterr().out.splitlines()) == 1


@pytest.mark.slow
def test_unpublished_part_is_printed_and_not_saved(checkout, monkeypatch, capsys):
    figure = {"name": PING, "median": 77.7, "low": 70, "high": 80, "at_most": 45}
    monkeypatch.setattr(parts, "_run", lambda _: {"subjects": {"receive": [figure]}})
    before = read_results(checkout)
    assert main(["report", "--only", "micro"]) == 0
    printed = capsys.readouterr().out
    assert "| 77.7 µs |" in printed
    assert "Missed in micro: Receive a ping" in printed
    assert read_results(checkout) == before
    assert (checkout / PAGES[0]).read_text() == (ROOT / PAGES[0]).read_text()


@pytest.mark.parametrize(
    ("part", "key", "other", "ours", "theirs", "ending"),
    [
        ("idle", "cpu", "serf", 1, 3, "| 1.00 ms/s | 3.00 ms/s | Shoal |"),
        ("idle", "cpu", "serf", 3, 1, "| 3.00 ms/s | 1.00 ms/s | Serf |"),
        ("idle", "cpu", "serf", 1, 1.1, "| Level |"),
        ("faults", "freeze_failed", "serf", 0, 0, "| Level |"),
        ("faults", "freeze_failed", "serf", 0, 1, "| Shoal |"),
        ("discovery", "read health", "consul", 100, 300, "| 100/s | 300/s | Consul |"),
        ("discovery", "read health", "consul", 300, 100, "| Shoal |"),
    ],
)
def test_summary_names_the_better_product(part, key, other, ours, theirs, ending):
    readings = {f"shoal: {key}": Reading(ours), f"{other}: {key}": Reading(theirs)}
    [row] = render_summary({part: PartResult("command", "machine", "commit", {}, readings)}, other).splitlines()[2:]
    assert row.endswith(ending)


def test_overlapping_ranges_are_level():
    readings = {"shoal: host_last": Reading(9.12, 5.57, 12.0), "serf: host_last": Reading(10.8, 10.6, 11.4)}
    table = render_summary({"faults": PartResult("command", "machine", "commit", {}, readings)}, "serf")
    assert "| 9.12 s (5.57 to 12.0) | 10.8 s (10.6 to 11.4) | Level |\n" in table


@pytest.mark.parametrize(("part", "node_count", "serf_outage"), [("faults32", 32, "7.02 s"), ("faults", 100, "9.00 s")])
def test_dead_host_shows_its_rounds_the_slowest_and_the_tolerated_outage(part, node_count, serf_outage):
    summary = ComparisonSummary(["shoal", "serf"])
    for extra_s in [0.0] * 11 + [0.5]:
        summary.add("shoal", node_count, {"host_last": 5.5 + extra_s})
        summary.add("serf", node_count, {"host_last": 9.0 + extra_s})
    output = {"turns": [{}], "planned_turns": 1, "lines": [line.as_json() for line in summary.lines(node_count)]}
    result = parts.PARTS[part].to_result(output, Machine("cpu", 2, "Linux", "CPython", "abc"), is_tiny=False)

    host, outage = render_summary({part: result}, "serf").splitlines()[2:]
    assert f"1 of {node_count}, 12 rounds" in host
    assert host.endswith("| 5.50 s (5.50 to 6.00) | 9.00 s (9.00 to 9.50) | Shoal |")
    assert outage.endswith(f"{node_count} (computed, not measured) | 4.85 s | {serf_outage} | Serf |")


@pytest.mark.parametrize("other", SUMMARIES)
def test_every_row_of_the_summary_is_measured(other):
    table = render_summary(read_results(ROOT), other)
    missing = {(row.part, row.key) for row in SUMMARIES[other] if f"| {row.label}" not in table}
    assert not missing


def test_damaged_results_are_reported_and_left_alone(checkout, capsys):
    (checkout / RESULTS_FILE).write_text("{")
    assert main(["report", "--only", "micro"]) == 1
    assert RESULTS_FILE in capsys.readouterr().err
    assert (checkout / RESULTS_FILE).read_text() == "{"


def save_run(directory, **changes):
    run = {
        "machine": Machine("cpu", 2, "Linux", "CPython", "abc").as_json(),
        "agents": 60,
        "is_tiny": False,
        "loss_percent": 0,
        "failures": [],
        "figures": [
            {"name": f"{name}: rack", "median": 7.77, "low": 7.77, "high": 7.77, "at_most": 9}
            for name in ("shoal", "consul")
        ],
    }
    file = directory / "run.json"
    file.write_text(json.dumps(run | changes))
    return str(file)


@pytest.mark.slow
def test_saved_run_is_published_without_measuring(checkout, monkeypatch):
    monkeypatch.delattr(parts, "_run")
    before = read_results(checkout)
    assert main(["report", "--from", save_run(checkout)]) == 0
    after = read_results(checkout)
    assert after["propagation60"].commit == "abc"
    assert after == before | {"propagation60": after["propagation60"]}
    assert "return, 60 agents † | 7.77 s | 7.77 s |" in (checkout / PAGES[0]).read_text()


@pytest.mark.parametrize(
    "changes", [{"agents": 7}, {"is_tiny": True}, {"loss_percent": 2}, {"failures": ["timed out"]}, {"machine": None}]
)
def test_run_that_the_page_does_not_describe_is_rejected(checkout, changes):
    assert main(["report", "--from", save_run(checkout, **changes)]) == 1
    assert read_results(checkout) == read_results(ROOT)
