"""`python -m benchmarks largest`, at a small size."""

import json

import pytest

from shoal.benchmarks.command import main
from shoal.benchmarks.scale import largest, largest_command
from shoal.simulations.world import World


@pytest.mark.slow
def test_run_reports_times_and_loads(capsys):
    assert main(["largest", "--members", "12", "--json"]) == 0
    found = json.loads(capsys.readouterr().out)
    assert len(found["change_s"]) == largest.CHANGES
    assert 0 < found["first_suspicion_s"] < found["first_verdict_s"] <= found["last_verdict_s"]
    assert found["false_suspicions"] == 0
    loads = found["loads"]
    assert loads["catalog changes"]["mean_bytes_per_s"] > loads["idle"]["mean_bytes_per_s"] > 0
    for load in loads.values():
        assert load["mean_bytes_per_s"] < load["busiest_bytes_per_s"] < load["peak_bytes"]


@pytest.mark.slow
def test_run_prints_a_row_for_each_phase(capsys):
    assert main(["largest", "--members", "3"]) == 0
    rows = capsys.readouterr().out.splitlines()[-3:]
    assert [row.split("  ")[0] for row in rows] == ["idle", "catalog changes", "dead host"]


@pytest.mark.slow
@pytest.mark.parametrize(("lost", "message"), [("put_fact", "did not reach"), ("crash", "only 0 of 2")])
def test_run_fails_if_members_never_learn(lost, message, capsys, monkeypatch):
    monkeypatch.setattr(World, lost, lambda *args, **kwargs: None)
    assert main(["largest", "--members", "3"]) == 1
    printed = capsys.readouterr()
    assert message in printed.err
    assert not printed.out


def test_cluster_that_exceeds_memory_is_not_started(capsys, monkeypatch):
    monkeypatch.setattr(largest_command, "free_memory_mib", lambda: 100.0)
    assert main(["largest"]) == 1
    assert "skipped" in capsys.readouterr().err
