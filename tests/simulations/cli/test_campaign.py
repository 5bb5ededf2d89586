"""The output, files and exit codes of `campaign`, `shrink` and `report`."""

import json
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from dataclasses import replace
from html import escape
from pathlib import Path

import pytest

from shoal.simulations.campaign import Trial, run_trial
from shoal.simulations.campaign.result_file import read_results
from shoal.simulations.machine import this_machine
from shoal.simulations.plan import decode_plan
from shoal.simulations.scenarios import SCENARIOS
from tests.simulations.cli.invocation import break_engine, invoke
from tests.support import ROOT
from tests.support.polling import wait_until
from tests.support.programs import running

COMMAND = re.compile(r"^    python -m shoal.simulations (run .*)$", re.MULTILINE)
DEADLINE_S = 60.0


@pytest.mark.slow
def test_campaign_prints_a_table_and_writes_results(tmp_path: Path) -> None:
    """The table has totals per scenario and message mode. The file has one line per run."""
    file = tmp_path / "results.jsonl"
    result = invoke(f"campaign --scenarios crash,steady --seeds 1..2,7 --nodes 6 --jobs 0 --out {file}")
    assert result.exit_code == 0, result.output
    for name in ("crash", "steady"):
        for way in ("objects", "sealed"):
            assert re.search(rf"^{name} +{way} +3 +0 +0 ", result.output, re.MULTILINE)
    assert "no violations" in result.output
    results = read_results(file)
    assert [(one.scenario, one.seed, one.encode) for one in results] == [
        (name, seed, encode) for seed in (1, 2, 7) for name in ("crash", "steady") for encode in (False, True)
    ]
    assert all(one.digest and one.command for one in results)
    assert not any(one.timeline or one.views for one in results)


@pytest.mark.slow
def test_timelines_option_keeps_the_timelines_of_passing_runs(tmp_path: Path) -> None:
    file = tmp_path / "results.jsonl"
    assert invoke(f"campaign --scenarios crash --seeds 2 --no-encode --jobs 0 --timelines --out {file}").exit_code == 0
    (result,) = read_results(file)
    assert result.timeline
    assert result.views


@pytest.mark.slow
def test_campaign_json_has_totals_and_a_reproducible_digest() -> None:
    line = "campaign --scenarios crash --nodes 6 --no-encode --jobs 0 --json --seeds"
    one, same, other = (json.loads(invoke(f"{line} {seeds}").output) for seeds in ("1..2", "1..2", "2..3"))
    assert (one["runs"], one["planned"], one["violated"], one["vacuous"]) == (2, 2, 0, 0)
    assert one["scenarios"]["crash"]["objects"]["reached"]["crash"] == 2
    assert one["digest"] == same["digest"] != other["digest"]


@pytest.mark.slow
def test_campaign_with_a_vacuous_run_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    counts = {seed: run_trial(Trial("crash", seed, 4)).counts for seed in range(1, 9)}
    rare = next(name for name in sorted(counts[1]) if 0 < sum(bool(each.get(name)) for each in counts.values()) < 8)
    without = [seed for seed, each in counts.items() if not each.get(rare)]
    monkeypatch.setitem(SCENARIOS, "crash", replace(SCENARIOS["crash"], reached=("crash", rare)))
    result = invoke("campaign --scenarios crash --nodes 4 --seeds 1..8 --no-encode --jobs 0")
    assert result.exit_code == 1
    assert f"{len(without)} vacuous:\n  crash: never reached {rare}\n" in result.output
    assert COMMAND.findall(result.output) == [f"run crash --nodes 4 --seed {seed}" for seed in without]


@pytest.mark.slow
def test_campaign_resumes_after_the_last_complete_line(tmp_path: Path) -> None:
    """The final file matches that of an uninterrupted campaign."""
    whole, cut = tmp_path / "whole", tmp_path / "cut"
    line = "campaign --scenarios crash,steady --nodes 4 --seeds 1..2 --jobs 0 --json --out"
    expected = json.loads(invoke(f"{line} {whole}").output)
    lines = whole.read_bytes().splitlines(keepends=True)
    cut.write_bytes(b"".join(lines[:3]) + lines[3][:40])
    found = json.loads(invoke(f"{line} {cut} --resume").output)
    assert (found["digest"], found["runs"]) == (expected["digest"], 8)
    assert [one.digest for one in read_results(cut)] == [one.digest for one in read_results(whole)]


@pytest.mark.parametrize(
    ("change", "wrong"),
    [
        (lambda lines: lines[1:], "run 1 is 'python -m shoal.simulations run steady"),
        (lambda lines: [re.sub(rb'"digest":"\w+"', b'"digest":"00"', line) for line in lines], "from different code"),
        (lambda lines: [b"{}\n"], "is not a result"),
    ],
    ids=["other campaign", "other code", "no results"],
)
def test_resume_rejects_results_of_another_campaign_or_engine(
    tmp_path: Path, change: Callable[[list[bytes]], list[bytes]], wrong: str
) -> None:
    file = tmp_path / "results.jsonl"
    line = f"campaign --scenarios crash,steady --nodes 4 --seeds 1 --no-encode --jobs 0 --out {file}"
    assert invoke(line).exit_code == 0
    file.write_bytes(b"".join(change(file.read_bytes().splitlines(keepends=True))))
    result = invoke(f"{line} --resume")
    assert result.exit_code == 2
    assert result.output.startswith(f"simulations: cannot resume {file}: ")
    assert wrong in result.output


@pytest.mark.slow
def test_failed_campaign_prints_violations_and_replay_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    break_engine(monkeypatch, "n1")
    result = invoke("campaign --scenarios mass_crash --seeds 1..12 --nodes 6 --no-encode --jobs 0")
    assert result.exit_code == 1
    commands = COMMAND.findall(result.output)
    reasons = re.findall(r"^  \w+: (exception at .*)$", result.output, re.MULTILINE)
    assert commands
    assert len(commands) == len(reasons)
    assert f"{len(commands)} violated:" in result.output
    again = invoke(commands[0])
    assert again.exit_code == 1
    assert reasons[0] in again.output


@pytest.mark.slow
def test_campaign_shrink_and_replay_lead_to_a_small_plan(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """A failing run shrinks to the one relevant fault, and still fails in the same way."""
    break_engine(monkeypatch, "n1")
    (command, *_) = COMMAND.findall(
        invoke("campaign --scenarios mass_crash --seeds 1..12 --nodes 6 --no-encode --jobs 0").output
    )
    file = tmp_path / "small.json"
    result = invoke(f"{command.replace('run', 'shrink', 1)} --out {file}")
    assert result.exit_code == 0, result.output
    plan = decode_plan(file.read_bytes())
    assert [planned.fault.text() for planned in plan.faults] == ["n1 crashes"]
    assert plan.nodes == 2
    assert "  at 0 s: n1 crashes\n" in result.output
    line = f"run mass_crash --plan {file}"
    assert f"replay: python -m shoal.simulations {line}\n" in result.output
    again = invoke(line)
    assert again.exit_code == 1
    assert "raised ZeroDivisionError" in again.output


def test_shrink_rejects_a_passing_run(tmp_path: Path) -> None:
    file = tmp_path / "small.json"
    result = invoke(f"shrink crash --nodes 4 --seed 1 --out {file}")
    assert result.exit_code == 2
    line = "python -m shoal.simulations run crash --nodes 4 --seed 1"
    assert result.output == f"simulations: nothing to shrink: no violations in {line}\n"
    assert not file.exists()


@pytest.mark.parametrize(
    ("line", "sentence"),
    [
        ("campaign --seeds 5..1", "seeds must be a range A..B with A at most B, not '5..1'"),
        ("campaign --seeds many", "seeds must be a number or a range such as 1..100, not 'many'"),
        ("campaign --seeds -3..1", "seeds must be 0 or more, not -3"),
        ("campaign --seeds 1..2000000", "too many seeds: 2000000 (the limit is 1000000)"),
        ("campaign --seeds 1 --scenarios steady,crsh",
         "unknown scenario 'crsh'; did you mean 'crash'? (see `list`)"),
        ("campaign --seeds 1 --resume", "--resume needs --out to name the results file"),
        ("campaign --seeds 1 --out no/such/file", "no/such/file cannot be written: No such file or directory"),
        ("campaign --seeds 1 --jobs 2 --scheduler tcp://127.0.0.1:1",
         "--jobs cannot be combined with --scheduler: the Dask cluster sets the number of workers"),
        ("report --in no/such/file", "cannot read no/such/file: No such file or directory"),
        ("report --in no/such/file --seeds 1", "--in cannot be combined with --seeds or --jobs"),
    ],
)  # fmt: skip
def test_campaign_and_report_print_one_line_usage_errors(line: str, sentence: str) -> None:
    result = invoke(line)
    assert (result.exit_code, result.output) == (2, f"simulations: {sentence}\n")


@pytest.mark.long
def test_report_reads_saved_results_or_runs_a_campaign(tmp_path: Path) -> None:
    pytest.importorskip("matplotlib", reason="the report draws with matplotlib, an optional extra")
    results, page = tmp_path / "results.jsonl", tmp_path / "page.html"
    invoke(f"campaign --scenarios crash --seeds 1..2 --nodes 6 --no-encode --jobs 0 --out {results}")
    result = invoke(f"report --in {results} --out {page}")
    assert (result.exit_code, result.output) == (0, f"wrote {page}: 2 runs\n")
    assert f"python -m shoal.simulations report --in {results} --out {page}" in page.read_text()
    assert escape(this_machine().hardware) in page.read_text()
    result = invoke(f"report --scenarios crash --seeds 1..2 --jobs 0 --out {page} --title Crashes")
    assert (result.exit_code, result.output) == (0, f"wrote {page}: 2 runs\n")
    assert "<h1>Crashes</h1>" in page.read_text()


@pytest.mark.long
@pytest.mark.end_to_end
def test_interrupted_campaign_prints_partial_results(tmp_path: Path) -> None:
    """Ctrl-C stops the workers, leaves only complete lines in the file, and exits with 130."""
    file = tmp_path / "results.jsonl"
    words = ["campaign", "--scenarios", "steady", "--seeds", "1..100000", "--jobs", "2", "--out", str(file)]
    with running(
        [sys.executable, "-m", "simulations", *words],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        wait_until("three results are saved", lambda: file.exists() and file.read_bytes().count(b"\n") > 2, DEADLINE_S)
        process.send_signal(signal.SIGINT)
        output, complaints = process.communicate(timeout=DEADLINE_S)
    assert (process.returncode, complaints) == (130, "")
    assert "interrupted: the table shows the runs that finished" in output
    done = len(read_results(file))
    assert done > 2
    assert f"{done:,} of 200,000 runs" in output
