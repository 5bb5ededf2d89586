"""The regression check: comparing ratios, baseline files, and a smoke test."""

import json
import shutil
from functools import cache
from pathlib import Path

import pytest

from shoal.benchmarks.check import command, measurement
from shoal.benchmarks.check.baseline import DEFAULT_FILE, BadBaseline, Baseline, read_baseline, write_baseline
from shoal.benchmarks.check.measurement import KERNEL_UNITS, TINY_LABELS, Unit
from shoal.benchmarks.check.memory import LABELS, measure_memory
from shoal.benchmarks.check.start import measure_start
from shoal.benchmarks.check.verdict import MEMORY_LOSS_MAX, compare, format_rows
from shoal.benchmarks.command import main
from shoal.benchmarks.micro.instruction import CountFailed, count_instructions, is_countable
from shoal.benchmarks.micro.kernel import Kernel, again, make_calls
from shoal.benchmarks.micro.kernel_list import BY_LABEL, KERNELS, REFERENCE
from shoal.simulations.machine import ROOT

needs_valgrind = pytest.mark.skipif(not is_countable(), reason="valgrind is not installed")


@pytest.mark.parametrize(("now", "word"), [(1.249, "ok"), (1.25, "LOSS"), (3.0, "LOSS"), (1.0, "ok"), (0.1, "ok")])
def test_increase_of_25_percent_is_a_regression(now: float, word: str) -> None:
    (row,) = compare({"a": 1.0}, {"a": now})
    assert row.verdict == word
    assert row.change == pytest.approx(now - 1)


def test_compare_lists_added_and_removed_kernels() -> None:
    rows = compare({"a": 1.0, "old": 2.0}, {"young": 3.0, "a": 1.0})
    assert [(row.label, row.verdict) for row in rows] == [("young", "new"), ("a", "ok"), ("old", "gone")]
    assert not any(row.is_loss for row in rows)
    assert [line.split()[-1] for line in format_rows(rows).splitlines()[1:]] == ["new", "ok", "gone"]


def test_baseline_is_read_as_it_was_written(tmp_path: Path) -> None:
    file = tmp_path / "baseline.json"
    write_baseline(file, Baseline({"python": "CPython 3.11.7"}, {Unit.CPU: {"a: b": 0.123456789}}))
    read = read_baseline(file)
    assert read.ratios == {Unit.CPU: {"a: b": 0.12346}}
    assert read.python == "CPython 3.11.7"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "[]",
        "{}",
        '{"machine": {}, "ratios": {}}',
        '{"machine": {}, "ratios": {"cpu": {}}}',
        '{"machine": {}, "ratios": {"cpu": {"a": 0}}}',
        '{"machine": {}, "ratios": {"cpu": {"a": "1"}}}',
        '{"machine": {}, "ratios": {"cpu": {"a": NaN}}}',
        '{"machine": {}, "ratios": {"cpu": {"a": true}}}',
        "[" * 100_000,
    ],
)
def test_damaged_baseline_is_rejected(tmp_path: Path, text: str) -> None:
    file = tmp_path / "baseline.json"
    file.write_text(text)
    with pytest.raises(BadBaseline, match=r"damaged: .*--write"):
        read_baseline(file)


@pytest.mark.parametrize("content", [None, b"\xff\xfe", b'{"machine'])
def test_check_without_a_usable_baseline_exits_2(
    tmp_path: Path, content: bytes | None, capsys: pytest.CaptureFixture[str]
) -> None:
    """It prints one line, before it measures anything."""
    file = tmp_path / "baseline.json"
    if content is not None:
        file.write_bytes(content)
    assert main(["check", "--tiny", "--baseline", str(file)]) == 2
    out, err = capsys.readouterr()
    assert out == ""
    assert len(err.splitlines()) == 1
    assert str(file) in err


@pytest.mark.slow
def test_unwritable_baseline_exits_2(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["check", "--tiny", "--write", "--by", "cpu", "--baseline", str(tmp_path / "none" / "b.json")]) == 2
    assert "cannot be written" in capsys.readouterr().err


@pytest.fixture
def counted_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Cache the instruction counts, which are repeatable and take valgrind several seconds."""

    @cache
    def count(labels: tuple[str, ...], calls_max: int) -> dict[str, float]:
        return count_instructions([BY_LABEL[label] for label in labels], calls_max)

    monkeypatch.setattr(
        measurement, "count_instructions", lambda kernels, calls_max: count(tuple(k.label for k in kernels), calls_max)
    )


def _doctor(file: Path, unit: Unit, factor: float) -> None:
    """Multiply every cost in a baseline."""
    data = json.loads(file.read_text())
    data["ratios"][unit.value] = {label: ratio * factor for label, ratio in data["ratios"][unit.value].items()}
    file.write_text(json.dumps(data))


@pytest.mark.slow
@pytest.mark.usefixtures("counted_once")
@pytest.mark.parametrize("unit", [Unit.CPU, pytest.param(Unit.INSTRUCTIONS, marks=[needs_valgrind, pytest.mark.long])])
def test_check_detects_a_regression_against_an_edited_baseline(
    tmp_path: Path, unit: Unit, capsys: pytest.CaptureFixture[str]
) -> None:
    """A baseline 10 times lower fails the check, and one 100 times higher passes."""
    file = tmp_path / "baseline.json"
    arguments = ["check", "--tiny", "--by", unit.value, "--baseline", str(file)]
    assert main([*arguments, "--write"]) == 0
    assert set(read_baseline(file).ratios[unit]) == set(TINY_LABELS)
    capsys.readouterr()
    _doctor(file, unit, 0.1)
    assert main(arguments) == 1
    assert "2 of 2 are at least 25% larger" in capsys.readouterr().out
    if unit is Unit.CPU:
        _doctor(file, unit, 100.0)
        assert main([*arguments, "--json"]) == 0
        report = json.loads(capsys.readouterr().out)
        assert [row["verdict"] for row in report["rows"]] == ["ok", "ok"]


@pytest.mark.slow
def test_check_detects_a_regression_of_a_whole_agent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """An increase of 11% in the startup counts, or of 6% in memory, fails even if no kernel has changed."""
    monkeypatch.setattr(command, "measure_ratios", lambda unit, kernels, *, tiny: {"codec": 1.0})
    monkeypatch.setattr(command, "measure_start", lambda: {"calls": 2.0, "modules": 3.0})
    monkeypatch.setattr(command, "measure_memory", lambda: {"blocks": 4.0})
    file = tmp_path / "baseline.json"
    assert main(["check", "--write", "--baseline", str(file)]) == 0
    assert main(["check", "--baseline", str(file)]) == 0
    _doctor(file, Unit.START, 0.9)
    capsys.readouterr()
    assert main(["check", "--baseline", str(file)]) == 1
    assert "2 of 4 are at least 25% larger (10% for startup, 5% for memory): calls; modules." in capsys.readouterr().out

    _doctor(file, Unit.MEMORY, 0.94)
    assert main(["check", "--write", "--by", "start_counts", "--baseline", str(file)]) == 0
    assert main(["check", "--baseline", str(file)]) == 1
    assert "1 of 4 are at least 25% larger (10% for startup, 5% for memory): blocks." in capsys.readouterr().out


@pytest.mark.parametrize("has_valgrind", [True, False])
def test_default_check_ignores_stored_times(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, has_valgrind: bool
) -> None:
    """The times in the baseline are a thousand times lower than the current ones. Only `--by cpu` compares them."""
    startup = {"shoal up: time until 10 nodes listen": 1000.0}
    monkeypatch.setattr(command, "is_countable", lambda: has_valgrind)
    monkeypatch.setattr(command, "measure_ratios", lambda unit, kernels, *, tiny: {"codec": 1000.0})
    monkeypatch.setattr(command, "measure_start", lambda: startup)
    monkeypatch.setattr(command, "measure_memory", dict)
    counts = {"instructions": {"codec": 1000.0}, "calls": {"codec": 1000.0}}
    times = {"cpu": {"codec": 1.0}, "start": dict.fromkeys(startup, 1.0)}
    file = tmp_path / "baseline.json"
    file.write_text(json.dumps({"machine": {}, "ratios": counts | times}))
    assert main(["check", "--baseline", str(file)]) == 0
    assert main(["check", "--by", "cpu", "--baseline", str(file)]) == 1


@pytest.mark.slow
def test_baseline_with_only_times_is_still_compared(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "baseline.json"
    write_baseline(file, Baseline({}, {Unit.CPU: dict.fromkeys(TINY_LABELS, 1e9)}))
    assert main(["check", "--tiny", "--json", "--baseline", str(file)]) == 0
    assert json.loads(capsys.readouterr().out)["unit"] == "cpu"


def test_call_counts_are_repeatable_and_grow_with_the_work() -> None:
    def kernel(name: str, repeats: int) -> Kernel:
        return Kernel(name, "test", lambda: again(lambda: [abs(number) for number in range(repeats)]))

    kernels = [kernel("light", 10), kernel("heavy", 30)]
    counts = measurement.measure_ratios(Unit.CALLS, kernels, tiny=True)
    assert counts == measurement.measure_ratios(Unit.CALLS, kernels, tiny=True)
    assert counts["test: heavy"] - counts["test: light"] == pytest.approx(20)


@pytest.mark.end_to_end
@pytest.mark.long
def test_startup_counts_detect_a_heavy_import(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A real `shoal up` runs from a copy of the package, before and after an import is added to the agent."""
    package = tmp_path / "shoal"
    shutil.copytree(ROOT / "shoal", package, ignore=shutil.ignore_patterns("benchmarks", "simulations"))
    monkeypatch.chdir(tmp_path)  # `python -m shoal` prefers the package in the current directory
    before = measure_start()
    assert set(before) == set(read_baseline(DEFAULT_FILE).ratios[Unit.START])
    assert measure_start() == pytest.approx(before, rel=0.05)

    (package / "heavy.py").write_text("TABLE = [hex(number) for number in range(1_000_000)]\n")
    with (package / "agent" / "run.py").open("a") as source:
        source.write("import shoal.heavy\n")
    assert any(row.is_loss for row in compare(before, measure_start()))


@pytest.mark.end_to_end
@pytest.mark.long
def test_memory_counts_detect_a_needless_import(tmp_path: Path) -> None:
    """A production host runs from this tree, and from a copy in which the agent imports another library."""
    before = measure_memory()
    shutil.copytree(ROOT / "shoal", tmp_path / "shoal", ignore=shutil.ignore_patterns("benchmarks", "simulations"))
    with (tmp_path / "shoal" / "agent" / "run.py").open("a") as source:
        source.write("import pytest\n")
    assert any(row.is_loss for row in compare(before, measure_memory(tmp_path), MEMORY_LOSS_MAX))


@pytest.mark.end_to_end
def test_failed_startup_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "shoal.py").write_text("raise SystemExit('broken on purpose')\n")
    monkeypatch.chdir(tmp_path)
    with pytest.raises(CountFailed, match="broken on purpose"):
        measure_start()


def test_check_by_a_unit_that_the_baseline_lacks_exits_2(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "baseline.json"
    write_baseline(file, Baseline({}, {Unit.INSTRUCTIONS: {TINY_LABELS[0]: 1.0}}))
    assert main(["check", "--tiny", "--by", "cpu", "--baseline", str(file)]) == 2
    assert "has no ratios of cpu" in capsys.readouterr().err


@pytest.mark.slow
def test_check_without_valgrind_counts_function_calls(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Explicitly requesting instructions fails with installation advice."""
    monkeypatch.setenv("PATH", str(tmp_path))
    assert main(["micro", "--instructions", "--only", "codec"]) == 0
    assert "apt-get install valgrind" in capsys.readouterr().err
    file = tmp_path / "baseline.json"
    write_baseline(file, Baseline({}, {unit: dict.fromkeys(TINY_LABELS, 1e9) for unit in Unit}))
    assert main(["check", "--tiny", "--json", "--baseline", str(file)]) == 0
    assert json.loads(capsys.readouterr().out)["unit"] == "calls"


@needs_valgrind
@pytest.mark.long
def test_micro_counts_instructions(capsys: pytest.CaptureFixture[str]) -> None:
    """The count excludes startup and setup, which cost a thousand times more than the call."""
    assert main(["micro", "--instructions", "--only", "broadcast", "--only", "udp", "--tiny", "--json"]) == 0
    out, err = capsys.readouterr()
    assert "cannot count instructions for: udp" in err
    counts = [one["median"] for one in json.loads(out)["subjects"]["broadcast"]]
    assert len(counts) == 2
    assert all(1_000 < count < 1_000_000 for count in counts)


def test_the_baseline_of_the_repository_holds_every_kernel() -> None:
    baseline = read_baseline(DEFAULT_FILE)
    for unit in KERNEL_UNITS:
        assert set(baseline.ratios[unit]) == {kernel.label for kernel in KERNELS if kernel is not REFERENCE}
    assert set(baseline.ratios[Unit.MEMORY]) == set(LABELS)


def test_kernel_labels_are_unique() -> None:
    assert len(BY_LABEL) == len(KERNELS)


@pytest.mark.slow
@pytest.mark.parametrize("kernel", KERNELS, ids=lambda kernel: kernel.label)
def test_kernel_can_be_repeated(kernel: Kernel) -> None:
    calls = kernel.prepare()
    for count in (2, 3):
        fresh = calls(count)
        assert len(fresh) == count
        make_calls(fresh)
