"""Short runs of the real-process scenarios, and validation of their arguments."""

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from shoal.simulations.processes import EXIT_CANNOT_RUN, EXIT_HELD, EXIT_USAGE, EXIT_VIOLATED, REAL_SCENARIOS, run_real
from shoal.simulations.processes import run as run_module
from shoal.simulations.processes.checker import Finding
from shoal.simulations.processes.run import why_not
from shoal.simulations.processes.run_log import PromiseBroken
from shoal.simulations.processes.scenario import Environment, RealScenario

RunForJson = Callable[..., dict[str, Any]]


@pytest.fixture
def run_for_json(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> RunForJson:
    """Run a scenario and return its JSON result. Skip the test if a prerequisite is missing."""

    def run(name: str, **options: Any) -> dict[str, Any]:
        if missing := why_not(REAL_SCENARIOS[name], tmp_path):
            pytest.skip(missing)
        code = run_real(name, as_json=True, **options)
        answer: dict[str, Any] = json.loads(capsys.readouterr().out)
        history = "\n".join(f"{step['at']:6.1f} s  {step['text']}" for step in answer["steps"])
        assert (code, answer["violations"]) == (EXIT_HELD, []), history
        return answer

    return run


@pytest.mark.end_to_end
def test_killed_member_rejoins_with_the_same_id(run_for_json: RunForJson) -> None:
    answer = run_for_json("kill_and_return", nodes=3, seed=2, restart_grace_s=0)
    assert (answer["scenario"], answer["nodes"], answer["seed"]) == ("kill_and_return", 3, 2)
    assert answer["counts"]["member-failed"] == 2
    assert answer["command"].endswith(" --restart-grace 0")
    assert answer["steps"][-1]["kind"] == "held"


@pytest.mark.end_to_end
@pytest.mark.long
def test_paused_process_accuses_nobody(run_for_json: RunForJson) -> None:
    """One of three agents is paused for 0.7 s, and then for 8 s, during which it is declared failed."""
    answer = run_for_json("paused_process", nodes=3, seed=1, duration_s=8)
    assert answer["counts"]["member-failed"] == 2


@pytest.mark.end_to_end
def test_rolling_restart_fails_nobody(run_for_json: RunForJson) -> None:
    """Two agents leave and rejoin, and the third restarts without leaving."""
    answer = run_for_json("rolling_restart", nodes=3, seed=1, duration_s=0.2, restart_grace_s=60)
    assert (answer["counts"]["member-failed"], answer["counts"]["member-leave"]) == (0, 4)


@pytest.mark.end_to_end
def test_full_disk_loses_no_acknowledged_change(run_for_json: RunForJson) -> None:
    """Rejected changes have no effect, and accepted ones survive a kill."""
    answer = run_for_json("full_disk", seed=1)
    assert any("refuses new tags" in step["text"] for step in answer["steps"])


@pytest.mark.end_to_end
def test_packet_loss_causes_no_failures(run_for_json: RunForJson) -> None:
    """Three agents in namespaces lose 20% of their packets for a few seconds."""
    assert run_for_json("lossy_network", nodes=3, seed=1, duration_s=8)["counts"]["packets lost"] > 0


@pytest.mark.end_to_end
@pytest.mark.long
def test_resets_fail_nobody(run_for_json: RunForJson) -> None:
    """Reset watch connections cause no verdict, even without a restart grace period."""
    counts = run_for_json("connection_resets", nodes=3, seed=1, duration_s=5, restart_grace_s=0)["counts"]
    assert counts["connections reset"] >= counts["watches closed"] > 0


def test_scenarios_are_listed_with_their_prerequisites() -> None:
    assert {name: scenario.needs for name, scenario in REAL_SCENARIOS.items()} == {
        "kill_and_return": "",
        "rolling_restart": "",
        "partition_heal": "network",
        "lossy_network": "network",
        "connection_resets": "resets",
        "paused_process": "",
        "full_disk": "disk",
    }
    assert all(scenario.summary for scenario in REAL_SCENARIOS.values())


@pytest.mark.parametrize(
    ("name", "options", "sentence"),
    [
        ("kill_and_retrun", {}, "unknown scenario 'kill_and_retrun'; did you mean 'kill_and_return'?"),
        ("kill_and_return", {"nodes": 2}, "kill_and_return needs 3 to 50 nodes, not 2"),
        ("kill_and_return", {"nodes": 51}, "kill_and_return needs 3 to 50 nodes, not 51"),
        ("lossy_network", {"duration_s": -1.0}, "the duration must be 0 or more seconds, not -1"),
        ("lossy_network", {"duration_s": float("nan")}, "the duration must be 0 or more seconds, not nan"),
        ("kill_and_return", {"restart_grace_s": -1.0}, "the restart grace period must be 0 to 600 seconds, not -1"),
    ],
    ids=["name", "few", "many", "negative", "nan", "grace"],
)
def test_wrong_arguments_are_a_usage_error(
    name: str, options: dict[str, Any], sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_real(name, **options) == EXIT_USAGE
    captured = capsys.readouterr()
    assert captured.err.startswith(sentence)
    assert (captured.err.count("\n"), captured.out) == (1, "")


@pytest.mark.parametrize("name", ["partition_heal", "lossy_network", "connection_resets", "full_disk"])
def test_missing_prerequisite_is_reported_with_exit_code_3(
    name: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(os, "geteuid", lambda: 1000)
    assert run_real(name) == EXIT_CANNOT_RUN
    captured = capsys.readouterr()
    assert captured.err.startswith(f"{name} cannot run here: ")
    assert "root" in captured.err
    assert captured.out == ""


def _played(monkeypatch: pytest.MonkeyPatch, play: Callable[[Environment], None]) -> None:
    made = RealScenario("made", "what a test made", play, duration_s=4.0)
    monkeypatch.setitem(run_module.REAL_SCENARIOS, "made", made)


def test_violation_prints_the_replay_command_and_keeps_the_logs(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def play(stage: Environment) -> None:
        stage.run_log.check("", [Finding("status", "n1", "n1 shows n2 alive")])
        raise PromiseBroken

    _played(monkeypatch, play)
    assert run_real("made", nodes=4, seed=7) == EXIT_VIOLATED
    out = capsys.readouterr().out
    assert "made: 1 violation (4 nodes, seed 7, " in out
    assert "first: n1 shows n2 alive\n" in out
    assert "replay: python -m shoal.simulations real made --nodes 4 --seed 7 --duration 4\n" in out
    logs = Path(out.partition("the agents' logs: ")[2].splitlines()[0])
    assert (logs / "cluster.key").exists()
    (logs / "cluster.key").unlink()
    logs.rmdir()


def test_aborted_scenario_is_a_violation(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    def play(stage: Environment) -> None:
        directory.append(stage.directory)
        raise OSError("no such agent")

    directory: list[Path] = []
    _played(monkeypatch, play)
    assert run_real("made", as_json=True) == EXIT_VIOLATED
    (violation,) = json.loads(capsys.readouterr().out)["violations"]
    assert violation["checker"] == "goes_on"
    assert violation["text"] == "the scenario was aborted: no such agent"
    (directory[0] / "cluster.key").unlink()
    directory[0].rmdir()


def test_interrupted_run_cleans_up(monkeypatch: pytest.MonkeyPatch) -> None:
    """Ctrl-C takes down all agents, networks and disks, and removes the directory."""
    taken: list[Any] = []

    def play(stage: Environment) -> None:
        taken.append(stage.directory)
        stage.closing.callback(taken.append, "down")
        raise KeyboardInterrupt

    _played(monkeypatch, play)
    with pytest.raises(KeyboardInterrupt):
        run_real("made")
    assert taken[1:] == ["down"]
    assert not taken[0].exists()


def test_same_seed_kills_the_same_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    drawn: list[list[int]] = []
    _played(monkeypatch, lambda stage: drawn.append([stage.rng.randrange(1000) for _ in range(5)]))
    for seed in (3, 3, 4):
        assert run_real("made", seed=seed) == EXIT_HELD
    assert drawn[0] == drawn[1] != drawn[2]
