"""The fault stages: their network, what they count, and a tiny run."""

import json
import os
import socket
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.compare.events import EventHistory, LoggedObservation, Observation, ObservedStatus
from shoal.benchmarks.compare.faults import partition_alarms, summarize_delays
from shoal.benchmarks.compare.network import SwitchedNetwork, why_no_switch
from shoal.benchmarks.compare.products.product import NodeSpec
from shoal.benchmarks.compare.products.released import ReleasedShoal
from shoal.benchmarks.compare.products.shoal import Shoal
from shoal.benchmarks.compare.row import FAULTS, ROWS
from shoal.benchmarks.release import previous_release

RELEASE = previous_release()
ALIVE, SUSPECT, FAILED = ObservedStatus.ALIVE, ObservedStatus.SUSPECT, ObservedStatus.FAILED


@pytest.fixture
def switch():
    if reason := why_no_switch():
        pytest.skip(reason)
    yield
    assert not list(Path("/run/netns").glob(f"shoal-{os.getpid()}-*"))


def test_detection_ends_with_an_observers_last_victim():
    events, victims = EventHistory(), {"a": ["x", "y"], "b": ["x", "y"]}
    for observer in victims:
        for subject in "xyz":
            events.add(0, observer, Observation(ALIVE, subject))
    for at, observer, subject in ((2, "a", "x"), (3, "b", "x"), (4, "a", "y"), (5, "a", "z")):
        events.add(at, observer, Observation(FAILED, subject))
    assert events.detection_times(victims, since=1) == {"a": 4}


def test_delays_count_each_observer_and_victim_once():
    events = EventHistory()
    for at, observer, subject in ((0, "a", "x"), (2, "a", "x"), (3, "b", "x"), (4, "a", "x"), (5, "a", "z")):
        events.add(at, observer, Observation(SUSPECT, subject))
    events.add(6, "a", Observation(FAILED, "y"))
    assert events.delays(SUSPECT, {"a": "xy", "b": "xy"}, since=1) == [1, 2]


def test_one_straggler_shows_only_in_the_last_delay():
    assert summarize_delays([500, *range(1, 100)]) == {"median": 50.5, "p99": 99, "last": 500}


@pytest.mark.parametrize(("incarnation", "false_count"), [(1, 0), (2, 1)])
def test_verdict_about_a_restarted_node_is_false_unless_it_names_the_killed_process(incarnation, false_count):
    def parse(event, incarnation):
        return Shoal().parse(json.dumps({"event": event, "name": "x", "incarnation": incarnation}))

    events = EventHistory()
    events.add(0, "a", parse("member-join", 1))
    events.mark_down("x")
    events.mark_up("x")
    events.add(1, "b", parse("member-failed", incarnation))
    assert events.count_false(FAILED) == false_count


def test_partition_excuses_only_verdicts_across_the_split_before_the_heal():
    def alarms(*entries):
        return [LoggedObservation(*entry) for entry in entries]

    ignored = alarms((5, "a", FAILED, "b"), (11, "a", SUSPECT, "x"), (15, "x", FAILED, "a"))
    suspected = alarms((12, "a", SUSPECT, "b"), (21, "x", SUSPECT, "y"))
    failed = alarms((16, "x", FAILED, "y"), (25, "a", FAILED, "x"))
    assert partition_alarms([*ignored, *suspected, *failed], {"a", "b"}, 10, 20) == (suspected, failed)


def test_fault_stages_are_skipped_without_root(monkeypatch, capsys):
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert main(["compare", "--peers=", "--only", "host", "--only", "rack", "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["turns"] == []
    assert "Skipping host, rack: network namespaces need root." in report["notes"]


@pytest.mark.end_to_end
@pytest.mark.usefixtures("switch")
def test_split_silently_drops_traffic_between_the_sides_only():
    with closing(SwitchedNetwork(3)) as network, ExitStack() as stack:
        for number in (1, 2, 3):
            with network.inside(number):
                stack.enter_context(socket.create_server((network.host(number), 7000)))

        def connect(source, target, timeout_s=30.0):
            with network.inside(source):
                socket.create_connection((network.host(target), 7000), timeout_s).close()

        network.namespaces.split([1, 2])
        connect(1, 2)
        for ends in ((1, 3), (3, 2)):
            with pytest.raises(TimeoutError):
                connect(*ends, timeout_s=0.1)
        network.namespaces.unsplit()
        connect(1, 3)
        network.namespaces.split([1], duration_s=0.2)
        connect(1, 3)


@pytest.mark.end_to_end
@pytest.mark.long
@pytest.mark.usefixtures("switch")
@pytest.mark.parametrize("stage", FAULTS)
def test_stage_reports_all_of_its_rows(stage, capsys):
    rounds = ["--repetitions", "2"] * (stage == "partition")  # a cluster is on standby only between several rounds
    assert main(["compare", "--tiny", "--json", "--peers=", "--nodes", "4", "--only", stage, *rounds]) == 0
    figures = {line["key"]: line["figures"]["shoal"]["median"] for line in json.loads(capsys.readouterr().out)["lines"]}
    assert set(figures) == {"formation_failed", *(row.key for row in ROWS if row.stage == stage)}
    if stage != "transient":
        assert 0 <= figures[f"{stage}_spread"] < figures[f"{stage}_last"]
        assert figures[f"{stage}_suspect_median"] < figures[f"{stage}_median"] <= figures[f"{stage}_last"]
        assert figures[f"{stage}_packets"] > 0
        assert figures[f"{stage}_bytes"] > 0
        assert figures[f"{stage}_cpu"] > 0
        assert figures[f"{stage}_failed"] == 0


@pytest.fixture
def release():
    if reason := ReleasedShoal().why_not():
        pytest.skip(reason)
    return ReleasedShoal().with_api()


@pytest.mark.end_to_end
@pytest.mark.long
def test_released_peer_does_not_run_this_tree(release, tmp_path):
    release.prepare(tmp_path, b"")
    (tmp_path / RELEASE / "shoal/__main__.py").write_text("import shoal.node; print(shoal.node.__file__)")
    command = release.command(NodeSpec(1, 0, 0, 0, tmp_path, b""))
    assert subprocess.check_output(command, text=True, timeout=60).startswith(str(tmp_path / RELEASE))


@pytest.mark.end_to_end
@pytest.mark.long
@pytest.mark.usefixtures("switch", "release")
def test_partition_costs_of_both_phases_add_up_for_each_product(capsys):
    assert main(["compare", "--tiny", "--json", "--peers", RELEASE, "--nodes", "4", "--only", "partition"]) == 0
    lines = {line["key"]: line for line in json.loads(capsys.readouterr().out)["lines"]}
    for cost in ("cpu", "bytes"):
        for product in ("shoal", RELEASE):
            split, heal, total = (
                lines[f"partition_{phase}{cost}"]["figures"][product]["median"] for phase in ("", "heal_", "total_")
            )
            assert min(split, heal) > 0
            assert total == pytest.approx(split + heal)
    assert lines["partition_heal"]["against"][RELEASE]["ratio"] > 0
