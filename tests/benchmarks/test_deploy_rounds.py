"""The deploy is measured in rounds whose order alternates, and the report publishes its range."""

from shoal.benchmarks.command import main
from shoal.benchmarks.discovery import command
from shoal.benchmarks.report.parts import read_run
from shoal.benchmarks.report.summary import render_summary


def test_report_has_the_range_of_alternating_rounds(monkeypatch, capsys, tmp_path):
    turns = []

    def measure(product, plan, record):
        turns.append((product, "lone" in plan.workloads))
        record({"deploy": [10.0 + len(turns)], "deploy verdicts": [int(len(turns) == 1)]})

    monkeypatch.setattr(command, "why_no_switch", str)
    monkeypatch.setattr(command, "consul_version", lambda: "1")
    monkeypatch.setattr(command, "running_hosts", lambda _directory, _count, tree: "shoal" if tree else "consul")
    monkeypatch.setattr(command, "measure_propagation", measure)
    assert main(["discovery", "--product", "shoal", "--product", "consul", "--agents", "60", "--json"]) == 0
    assert [product for product, _ in turns] == ["shoal", "consul", "consul", "shoal", "shoal", "consul"]
    assert [has_other_rows for _, has_other_rows in turns] == [True] * 2 + [False] * 4

    (file := tmp_path / "run.json").write_text(capsys.readouterr().out)
    name, part = read_run(file)
    assert "| 14.0 s (11.0 to 15.0) | 13.0 s (12.0 to 16.0) | Level |" in render_summary({name: part}, "consul")
    assert part.readings["shoal: deploy verdicts"].median == 1
