"""Many runs on all cores, and their progress bar."""

import pytest
from rich.progress import MofNCompleteColumn

from shoal.simulations.pool import compute, compute_all, progress


def double(number: int) -> int:
    """Return something that a worker process can compute."""
    if number < 0:
        raise ValueError("below 0")
    return 2 * number


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_pool_returns_results_in_the_order_of_the_items(jobs: int) -> None:
    assert compute_all(double, list(range(40)), "doubling", jobs) == [2 * number for number in range(40)]


@pytest.mark.slow
@pytest.mark.parametrize("jobs", [1, 2])
def test_pool_propagates_worker_exceptions(jobs: int) -> None:
    with pytest.raises(ValueError, match="below 0"):
        list(compute(double, [1, -1, 2], jobs))


def _show(*, with_count: bool) -> None:
    with progress(*([MofNCompleteColumn()] if with_count else [])) as bar:
        task = bar.add_task("doubling", total=4)
        bar.update(task, completed=3, refresh=True)


def test_progress_is_silent_without_a_terminal(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("FORCE_COLOR", "TTY_COMPATIBLE"):
        monkeypatch.delenv(name, raising=False)
    _show(with_count=True)
    assert capsys.readouterr() == ("", "")


def test_progress_on_a_terminal_shows_the_columns_it_was_given(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The label goes to stderr, with the counts only if requested."""
    monkeypatch.setattr("rich.console.Console.is_terminal", True)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setenv("COLUMNS", "80")
    _show(with_count=False)
    plain = capsys.readouterr()
    assert plain.out == ""
    assert "doubling" in plain.err
    assert "3/4" not in plain.err
    _show(with_count=True)
    assert "3/4" in capsys.readouterr().err
