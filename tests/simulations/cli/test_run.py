"""The `run` command: text and JSON output, replay commands, and usage errors."""

import json
import os
import sys
from pathlib import Path

import pytest

from shoal.simulations.agent_settings import ENGINE_FIELDS
from shoal.simulations.plan import decode_plan, encode_plan
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.cli.invocation import break_engine, digest, invoke, replayed
from tests.support import ROOT
from tests.support.programs import run


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "run crash --nodes 5",
        "run crash --seed 3 --duration 2.5 --profile local --nodes 4",
        "run steady --nodes 6 --set lasts_s=7 --encode",
        "run lossy_links --nodes 4 --seed 5 --profile wan",
    ],
)
def test_run_prints_a_command_that_gives_the_same_digest(line: str) -> None:
    """The replayed run is the same run, and prints the same command."""
    first = invoke(line)
    again = invoke(replayed(first.output))
    assert first.exit_code == again.exit_code == 0
    assert digest(again.output) == digest(first.output)
    assert replayed(again.output) == replayed(first.output)


@pytest.mark.end_to_end
def test_run_replays_in_another_process_under_another_hash_seed() -> None:
    """The command works from a shell, and hash seeds change nothing."""
    first = invoke("run crash --nodes 6 --seed 2")
    words = [sys.executable, "-m", "simulations", *replayed(first.output).split()]
    done = run(*words, check=True, cwd=ROOT, timeout_s=60, env={**os.environ, "PYTHONHASHSEED": "7"})
    assert digest(done.stdout) == digest(first.output)


@pytest.mark.slow
def test_replay_command_of_a_saved_plan_includes_the_file_and_overrides(tmp_path: Path) -> None:
    file = tmp_path / "a plan.json"
    file.write_bytes(encode_plan(SCENARIOS["crash"].plan(4, 5)))
    first = invoke(f"run crash --plan '{file}' --nodes 6 --encode")
    assert first.exit_code == 0
    assert replayed(first.output) == f"run crash --plan '{file}' --nodes 6 --encode"
    assert digest(invoke(replayed(first.output)).output) == digest(first.output)
    assert digest(invoke(f"run crash --plan '{file}'").output) == digest(invoke("run crash --seed 4 --nodes 5").output)


def test_run_as_json_is_one_object_on_one_line() -> None:
    output = invoke("run crash --nodes 4 --seed 3 --json").output
    result = json.loads(output)
    wanted = {"scenario", "seed", "nodes", "digest", "violations", "counts", "virtual_s", "wall_s", "events"}
    assert wanted <= result.keys()
    assert (result["scenario"], result["seed"], result["nodes"], result["violations"]) == ("crash", 3, 4, [])
    assert output.count("\n") == 1


@pytest.mark.slow
def test_run_without_checkers_is_the_same_run() -> None:
    line = "run crash --nodes 6 --seed 2"
    assert digest(invoke(f"{line} --no-check").output) == digest(invoke(line).output)


def test_run_of_a_broken_engine_prints_the_violations_and_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    """An exception is reported as a one-line violation with its time and location. The exit code is 1."""
    (dead,) = SCENARIOS["crash"].plan(1, 3).faults[0].fault.concerns
    break_engine(monkeypatch, f"n{dead}")
    result = invoke("run crash --nodes 3 --seed 1")
    assert result.exit_code == 1
    (line,) = [line for line in result.output.splitlines() if "ZeroDivisionError" in line]
    assert line.startswith("  exception at ")
    assert "raised ZeroDivisionError: no witnesses (tests/simulations/cli/invocation.py:" in line
    assert "replay: python -m shoal.simulations run crash --nodes 3 --seed 1\n" in result.output


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("run crsh", "unknown scenario 'crsh'; did you mean 'crash'? (see `list`)"),
        ("run crash --nodes 0", "a run must have 1 to 20000 nodes, not 0"),
        ("run crash --nodes 20001", "a run must have 1 to 20000 nodes, not 20001"),
        (
            "run steady --set lasts=3",
            f"steady has no option 'lasts'; available options: lasts_s, {', '.join(ENGINE_FIELDS)}",
        ),
        ("run steady --set lasts_s=soon", "lasts_s must be a number, not 'soon'"),
        ("run steady --set lasts_s", "--set takes name=value, not 'lasts_s'"),
        ("run crash --duration nan", "the duration must be 0 or more virtual seconds, not nan"),
        ("run crash --duration -1", "the duration must be 0 or more virtual seconds, not -1"),
        ("run crash --plan no/such/file", "no/such/file cannot be read: No such file or directory"),
        ("run crash --trace no/such/file", "no/such/file cannot be written: No such file or directory"),
        ("run crash --json --trace -", "--json and --trace - both write to stdout; give --trace a file name"),
    ],
)
def test_run_prints_one_line_usage_errors(line: str, sentence: str) -> None:
    result = invoke(line)
    assert (result.exit_code, result.output) == (2, f"simulations: {sentence}\n")


@pytest.mark.parametrize("content", [b"", b"{}", b"[1, 2]", b"\xff\xfe", b'{"scenario": "crash", "seed": "x"}'])
def test_run_rejects_a_malformed_plan_file(tmp_path: Path, content: bytes) -> None:
    file = tmp_path / "plan.json"
    file.write_bytes(content)
    result = invoke(f"run crash --plan {file}")
    assert result.exit_code == 2
    assert result.output.startswith(f"simulations: {file} is not a plan: ")
    assert result.output.count("\n") == 1


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ('"scenario": "crash"', '"scenario": "steady"', "is a plan for steady, not for crash"),
        ('"nodes": 4', '"nodes": -4', "a run must have 1 to 20000 nodes, not -4"),
        ('"settings": {}', '"settings": {"haste": 1}', "the plan cannot be run: "),
    ],
)
def test_run_rejects_a_plan_with_invalid_values(tmp_path: Path, old: str, new: str, sentence: str) -> None:
    text = encode_plan(SCENARIOS["crash"].plan(1, 4)).decode()
    assert old in text
    file = tmp_path / "plan.json"
    file.write_text(text.replace(old, new))
    decode_plan(file.read_bytes())
    result = invoke(f"run crash --plan {file}")
    assert result.exit_code == 2
    assert sentence in result.output


def test_run_rejects_set_combined_with_plan(tmp_path: Path) -> None:
    file = tmp_path / "plan.json"
    file.write_bytes(encode_plan(SCENARIOS["steady"].plan(1, 4)))
    result = invoke(f"run steady --plan {file} --set lasts_s=3")
    assert (result.exit_code, result.output) == (
        2,
        "simulations: --set cannot be combined with --plan: a saved plan is already generated\n",
    )


@pytest.mark.slow
def test_scenario_may_use_fewer_nodes_than_requested() -> None:
    """An hour-long partition uses five nodes. With nine, four would be on neither side."""
    result = invoke("run partition_heal --nodes 9 --seed 4 --json")
    assert result.exit_code == 0, result.output
    assert json.loads(result.output)["nodes"] == 5
