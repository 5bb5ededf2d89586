"""The command line, and tiny runs of real clusters."""

import json
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.compare.command import PEERS
from shoal.benchmarks.compare.row import EVENTS, ROWS
from shoal.benchmarks.release import previous_release
from shoal.simulations.machine import ROOT
from shoal.simulations.processes.private_network import why_no_network
from tests.support.polling import wait_until
from tests.support.programs import running

LINUX = pytest.mark.skipif(sys.platform != "linux", reason="what a process costs is read from Linux's /proc")


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        (("--peers", "consul"), "consul: not one of serf, kinship"),
        (("--nodes", "2"), "3 to 160 nodes"),
        (("--nodes", "5,x"), "not a list of numbers"),
        (("--only", "nothing"), "is not one of 'start'"),
        (("--hog-s", "-1"), "seconds above 0"),
    ],
)
def test_compare_rejects_invalid_options(
    words: tuple[str, ...], reason: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """A usage error names the allowed values."""
    assert main(["compare", *words]) == 2
    assert reason in " ".join(capsys.readouterr().err.split())


def _compare(capsys: pytest.CaptureFixture[str], *words: str) -> dict[str, dict[str, float]]:
    """Run the comparison, and return every cluster's readings by product."""
    assert main(["compare", "--tiny", "--json", *words]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["is_complete"] is True
    assert report["notes"] == ([] if not why_no_network() else report["notes"])
    readings: dict[str, dict[str, float]] = {}
    for turn in report["turns"]:
        readings.setdefault(turn["product"], {}).update(turn["readings"])
    return readings


def _check(readings: dict[str, float]) -> None:
    assert readings["start_stuck"] == 0
    assert 0 < readings["kill_suspect"] < readings["kill_first"] <= readings["kill_last"] < 60
    assert 0 <= readings["restart"] <= readings["restart_exec"] < 30
    assert 0 < readings["leave_first"] <= readings["leave_last"] < 30
    assert readings["pss"] > 1
    assert readings["cpu"] > 0
    assert readings["false_failed"] == 0
    if not why_no_network():
        assert readings["packets"] > 0.5
        assert readings["bytes"] / readings["packets"] > 28  # an IP and a UDP header


@pytest.mark.long
@pytest.mark.end_to_end
@LINUX
def test_compare_shoal_alone(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    """A cluster of three goes through the whole cycle, and the page is written."""
    page = tmp_path / "page.html"
    readings = _compare(capsys, "--peers", "", "--html", str(page))["shoal"]
    _check(readings)
    assert readings["pss_http"] > readings["pss_off"]
    assert ">3 nodes</h2>" in page.read_text()


@pytest.mark.end_to_end
@LINUX
@pytest.mark.parametrize("name", sorted(set(PEERS) - {"bare", previous_release()}))
@pytest.mark.long
def test_compare_runs_a_peer_with_and_without_encryption(capsys: pytest.CaptureFixture[str], name: str) -> None:
    if reason := PEERS[name].why_not():
        pytest.skip(reason)
    readings = _compare(capsys, "--peers", name)[name]
    _check(readings)
    if not why_no_network():
        assert readings["plain_bytes"] > 0


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_idle_bare_loop_costs_no_more_than_a_node(capsys: pytest.CaptureFixture[str]) -> None:
    readings = _compare(capsys, "--peers", "bare", "--only", "idle")
    assert 0 < readings["bare"]["cpu"] < readings["shoal"]["cpu"]


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_compare_without_namespaces_omits_only_traffic(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("network", "comparison"):
        monkeypatch.setattr(f"shoal.benchmarks.compare.{module}.why_no_network", lambda: "this is a test")
    assert main(["compare", "--tiny", "--json", "--peers", "", "--only", "start", "--only", "idle"]) == 0
    report = json.loads(capsys.readouterr().out)
    [turn] = report["turns"]
    assert turn["readings"]["cpu"] > 0
    assert "bytes" not in turn["readings"]
    assert "this is a test" in report["notes"][0]


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_compare_counts_alarms_under_load_and_starts(capsys: pytest.CaptureFixture[str]) -> None:
    """With `--starts` or `--hog-s` only these are measured, and no lifecycles."""
    readings = _compare(capsys, "--peers", "", "--starts", "1", "--hog-s", "2")["shoal"]
    assert readings["starts"] < 35
    assert readings["hog_s"] == 2.0
    assert readings["hog_failed"] == 0
    assert "kill_first" not in readings


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_interrupted_compare_cleans_up_and_prints_partial_results() -> None:
    command = [sys.executable, "-m", "benchmarks", "compare", "--peers", "", "--nodes", "3", "--json"]
    with running(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, cwd=ROOT) as process:
        assert process.stderr is not None
        while "settling" not in (line := process.stderr.readline()):
            assert line, "it ended by itself"
        children = _children(process.pid)
        assert len(children) == 3
        process.send_signal(signal.SIGTERM)
        out, _ = process.communicate(timeout=30)
    assert process.returncode == 130
    assert json.loads(out)["is_complete"] is False
    wait_until("all nodes have exited", lambda: not any(Path(f"/proc/{pid}").exists() for pid in children), 10)


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_compare_events(capsys: pytest.CaptureFixture[str]) -> None:
    """Every figure is measured for each product, and Shoal delivers all events in order."""
    readings = _compare(capsys, "--only", "events", "--peers", "" if PEERS["serf"].why_not() else "serf")
    for product in readings.values():
        assert set(product) == {row.key for row in ROWS if row.stage == EVENTS}
        assert all(value > 0 for value in product.values())
    assert [readings["shoal"][key] for key in ("steady_delivered", "burst_delivered", "burst_ordered")] == [100] * 3


@pytest.mark.end_to_end
@LINUX
@pytest.mark.long
def test_compare_shoal_with_other_settings(capsys: pytest.CaptureFixture[str]) -> None:
    readings = _compare(capsys, "--peers", "", "--only", "no-grace", "--only", "watch")["shoal"]
    assert 0 < readings["no_grace_last"] < 60
    assert readings["watch_cpu_ratio"] == readings["watch_cpu"] / readings["no_watch_cpu"]
    assert "kill_last" not in readings


def _children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
