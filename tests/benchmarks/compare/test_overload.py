"""The overload stages run with real agents, and leave no cgroup behind. Nothing here asserts a speed."""

import json
import os
import sys

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.compare.command import read_peers
from shoal.benchmarks.compare.cpu_limit import CpuLimit, own_cgroup, why_no_cpu_limit
from shoal.benchmarks.compare.events import EventHistory, Observation, ObservedStatus
from shoal.benchmarks.compare.faults import FAULT_PRODUCTS
from shoal.benchmarks.compare.row import OVERLOAD, ROWS
from shoal.benchmarks.process import Process
from shoal.benchmarks.process_cost import parse_udp_queue_size
from shoal.benchmarks.release import previous_release

UDP_TABLE = """\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode ref pointer drops
  1: 0100007F:4E22 00000000:0000 07 00000000:00000300 00:00000000 00000000     0        0 1 2 0 0
  2: 0100007F:4E24 00000000:0000 07 00000100:00000000 00:00000000 00000000     0        0 2 2 0 0
"""


@pytest.fixture
def leftover_cgroups():
    if reason := why_no_cpu_limit():
        pytest.skip(reason)
    return lambda: list(own_cgroup().glob(f"shoal-benchmark-{os.getpid()}-*"))


def test_previous_release_can_be_a_peer():
    (peer,) = read_peers(previous_release())
    assert peer.with_api().name == previous_release()
    assert peer.name in FAULT_PRODUCTS


def test_queue_size_is_that_of_the_port():
    assert [parse_udp_queue_size(UDP_TABLE, port) for port in (20_002, 20_004)] == [0x300, 0]


def test_a_member_is_doubted_until_every_observer_has_seen_it_alive():
    events = EventHistory()
    events.add(1.0, "n1", Observation(ObservedStatus.SUSPECT, "n3"))
    events.add(1.0, "n2", Observation(ObservedStatus.FAILED, "n3"))
    events.add(2.0, "n2", Observation(ObservedStatus.ALIVE, "n3"))
    assert events.is_doubted("n3")
    events.add(2.0, "n1", Observation(ObservedStatus.ALIVE, "n3"))
    assert not events.is_doubted("n3")


def test_stages_that_need_a_cgroup_are_skipped_without_one(monkeypatch, capsys):
    monkeypatch.setattr("shoal.benchmarks.compare.command.why_no_cpu_limit", lambda: "not permitted")
    assert main(["compare", "--tiny", "--json", "--peers", "", "--only", "starved", "--only", "starved-seed"]) == 0
    result = json.loads(capsys.readouterr().out)
    assert not result["turns"]
    assert "Skipping starved, starved-seed: not permitted." in result["notes"]


@pytest.mark.end_to_end
def test_cgroup_holds_one_process_and_is_removed_after_an_error(leftover_cgroups):
    def fail_under_limit():
        command = [sys.executable, "-c", "import time; time.sleep(60)"]
        with CpuLimit() as limit, Process(command) as process, limit.applied(process.pid, 10):
            assert (limit.path / "cgroup.procs").read_text().split() == [str(process.pid)]
            raise RuntimeError

    with pytest.raises(RuntimeError):
        fail_under_limit()
    assert not leftover_cgroups()


@pytest.mark.end_to_end
@pytest.mark.long
@pytest.mark.parametrize("stage", OVERLOAD)
def test_tiny_run_reports_every_row(leftover_cgroups, capsys, stage):
    assert main(["compare", "--tiny", "--json", "--nodes", "5", "--millicores", "100", "--only", stage]) == 0
    lines = json.loads(capsys.readouterr().out)["lines"]
    assert {line["key"] for line in lines} == {row.key for row in ROWS if row.stage == stage}
    assert all(set(line["figures"]) == {"shoal"} for line in lines)
    assert not leftover_cgroups()
