"""`run --trace` writes a legend and one line per event."""

import re
from pathlib import Path

import pytest

from shoal.simulations import tracer
from tests.simulations.cli.invocation import digest, invoke

LINE = re.compile(r" *\d+\.\d{4} (n\d+ +|  +)\S")


def _trace(file: Path, line: str) -> list[str]:
    assert invoke(f"{line} --trace {file}").exit_code == 0
    return file.read_text().splitlines()


@pytest.mark.slow
def test_trace_begins_with_its_legend_and_ends_with_the_digest(tmp_path: Path) -> None:
    lines = _trace(tmp_path / "trace", "run crash --nodes 4 --seed 2")
    assert re.fullmatch(r"# crash: 4 nodes, seed 2, profile (lan|wan|local)", lines[0])
    assert lines[1] == "# python -m shoal.simulations run crash --nodes 4 --seed 2"
    assert lines[2 : 2 + tracer.LEGEND.count("\n")] == tracer.LEGEND.splitlines()
    assert lines[-1].endswith(digest(invoke("run crash --nodes 4 --seed 2").output))
    events = [line for line in lines if not line.startswith("#")]
    assert [line for line in events if not LINE.match(line)] == []


@pytest.mark.slow
def test_trace_shows_inputs_outputs_and_changes(tmp_path: Path) -> None:
    """A trace of a crash has the fault, pings, ping-reqs, accusations, and the changes."""
    text = "\n".join(_trace(tmp_path / "trace", "run crash --nodes 5 --seed 1"))
    (dead,) = re.findall(r"\*\* (n\d) crashes", text)
    assert re.search(rf"{dead} +\*\* crash", text)
    assert re.search(r"<n\d ping .*>n\d ack", text)
    assert f"req:{dead}" in text
    assert re.search(rf"<n\d \S* ?\[.*{dead}\?0", text)
    assert f"{dead}=suspect" in text
    assert f"{dead}=failed" in text
    assert re.search(r"dial n\d ping", text)


@pytest.mark.slow
def test_trace_decodes_sealed_messages(tmp_path: Path) -> None:
    lines = _trace(tmp_path / "trace", "run crash --nodes 5 --seed 1 --encode")
    came = [line for line in lines if LINE.match(line) and re.search(r" <\S+ (ping|ack)", line)]
    assert came
    assert [line for line in came if " <? " in line] == []


@pytest.mark.slow
def test_trace_is_deterministic(tmp_path: Path) -> None:
    line = "run lossy_links --nodes 5 --seed 3 --duration 5"
    assert _trace(tmp_path / "one", line) == _trace(tmp_path / "other", line)


def test_trace_is_truncated_at_its_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The digest still covers the whole run."""
    monkeypatch.setattr(tracer, "LINES_MAX", 20)
    lines = _trace(tmp_path / "trace", "run crash --nodes 4 --seed 2")
    assert sum(not line.startswith("#") for line in lines) == 19
    assert lines[-2] == "# trace truncated at 20 lines"
    assert lines[-1].endswith(digest(invoke("run crash --nodes 4 --seed 2").output))


def test_trace_on_stdout_precedes_the_result() -> None:
    output = invoke("run crash --nodes 4 --seed 2 --trace -").output
    assert output.index("# crash: 4 nodes") < output.index("** ") < output.index("replay: ")
