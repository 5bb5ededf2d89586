"""Small versions of the Rapid experiments."""

import json

import pytest
from click.testing import CliRunner

from shoal.simulations.experiments import rapid_command as cli
from shoal.simulations.experiments.rapid_experiment import SETUPS, run_setup


@pytest.mark.slow
def test_bootstrap_converges_without_removing_members() -> None:
    found = run_setup(SETUPS["bootstrap"], 40, 1, 60.0)
    assert found.complete_s is not None
    assert found.complete_s < 10.0
    assert found.healthy_removed == 0


@pytest.mark.slow
def test_crash_is_detected_by_all() -> None:
    """1% of nodes crash. All others detect it after the restart grace period, and remove no other member."""
    found = run_setup(SETUPS["crash"], 100, 1, 40.0)
    assert found.faulty == 1
    assert found.first_seen_s is not None
    assert found.all_seen_s is not None
    assert 3.3 <= found.first_seen_s <= found.all_seen_s
    assert (found.healthy_removed, found.faulty_removed) == (0, 99)


@pytest.mark.parametrize("name", ["flip_flop", "loss"])
@pytest.mark.long
def test_one_way_packet_loss_removes_no_healthy_member(name: str) -> None:
    found = run_setup(SETUPS[name], 100, 1, 60.0)
    assert found.healthy_removed == 0
    assert found.bytes_sent_max >= found.bytes_sent_mean > 0


@pytest.mark.long
def test_command_prints_a_line_of_json_for_each_setup() -> None:
    """The command prints an object for each set-up; the same run has the same digest."""
    arguments = ["crash", "--nodes", "100", "--duration", "20", "--jobs", "1", "--json"]
    lines = [CliRunner().invoke(cli.command, arguments).output for _ in range(2)]
    one, other = (json.loads(line) for line in lines)
    assert (one["setup"], one["nodes"]) == ("crash", 100)
    assert one["digest"] == other["digest"]
