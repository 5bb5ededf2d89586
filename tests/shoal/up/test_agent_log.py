"""An agent's log is read while it is written, line by line."""

import json
from pathlib import Path

from shoal.simulations.processes.agent_log import AgentLog
from shoal.up.agent_log import find_event


def _line(name: str) -> str:
    return json.dumps({"time": "2026-01-01T00:00:01.250Z", "event": "member-failed", "name": name})


def test_log_reader_buffers_partial_lines_and_skips_non_json(tmp_path: Path) -> None:
    path = tmp_path / "n1.log"
    path.write_text(f"Traceback (most recent call last):\n{_line('n3')}\n{_line('n4')[:20]}")
    log = AgentLog(path)
    assert [entry["name"] for entry in log.latest()] == ["n3"]
    with path.open("a") as file:
        file.write(_line("n4")[20:] + "\n")
    assert [entry["name"] for entry in log.latest()] == ["n3", "n4"]


def test_partial_line_of_a_killed_process_does_not_corrupt_the_next_entry(tmp_path: Path) -> None:
    path = tmp_path / "n1.log"
    path.write_text(f"{_line('n3')}\n{_line('n4')[:20]}")
    log = AgentLog(path)
    log.begin_process()
    with path.open("a") as file:
        file.write(_line("n5") + "\n")
    assert [entry["name"] for entry in log.latest()] == ["n5"]
    assert [entry["name"] for entry in log.all()] == ["n3", "n5"]


def test_event_is_found_only_if_complete_and_after_the_offset(tmp_path: Path) -> None:
    path, earlier = tmp_path / "n1.log", f"{_line('n3')}\n{_line('n4')[:20]}"
    path.write_text(earlier + _line("n5")[:-1])
    assert find_event(path, len(earlier), "member-failed") == {}
    path.write_text(earlier + _line("n5") + "\n")
    assert find_event(path, len(earlier), "member-failed")["name"] == "n5"
