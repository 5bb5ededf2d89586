"""Smoke tests of every microbenchmark subject."""

import json

import pytest
import trio

from shoal.benchmarks.command import main
from shoal.benchmarks.figure import Figure, figure, format_figures
from shoal.benchmarks.http_load import load_with_client
from shoal.benchmarks.micro.material import make_authors, make_keyring
from shoal.benchmarks.micro.subject import SUBJECTS
from shoal.benchmarks.micro.subjects import listing, receive
from shoal.benchmarks.micro.subjects.merge import measure_memory
from shoal.simulations.machine import this_machine
from tests.support.effort import long_cases, long_except

IN_MEMORY = (
    "catalog",
    "codec",
    "crypto",
    "handshake",
    "engine",
    "fact",
    "merge",
    "broadcast",
    "view-hash",
    "sync",
    "turn",
    "simulator",
    "udp",
    "receive",
)
WITH_PROCESSES = ("flood", "idle", "up", "http")
MAY_BE_ZERO = ("dropped", "failed", "accused", "refuted", "stalls", "lateness", "probes begun")
"""Figures that may be 0: events that are rare in a short run, and lateness below the clock's resolution."""


def _run(capsys: pytest.CaptureFixture[str], name: str) -> list[dict[str, object]]:
    assert main(["micro", "--only", name, "--tiny", "--json"]) == 0
    report = json.loads(capsys.readouterr().out)
    assert report["is_tiny"] is True
    assert report["machine"]["core_count"] >= 1
    assert list(report["subjects"]) == [name]
    figures: list[dict[str, object]] = report["subjects"][name]
    return figures


def _check(figures: list[dict[str, object]]) -> None:
    assert figures
    for one in figures:
        value = one["median"]
        assert isinstance(value, (int, float)), one
        may_be_zero = any(word in str(one["name"]) for word in MAY_BE_ZERO)
        assert value >= 0 if may_be_zero else value > 0, one
        assert one["sample_count"], one


@pytest.mark.slow
@pytest.mark.parametrize("name", [*(name for name in IN_MEMORY if name != "turn"), *long_cases("turn")])
def test_in_process_subjects_return_positive_figures(capsys: pytest.CaptureFixture[str], name: str) -> None:
    _check(_run(capsys, name))


@pytest.mark.slow
def test_receive_ignores_what_the_node_sends_on_its_own(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """On a busy machine, the node's timers send gossip and pings between two batches."""
    time_batch = receive._time_batch

    async def time_batch_late(*arguments):
        await trio.sleep(0.1)
        return await time_batch(*arguments)

    monkeypatch.setattr(receive, "_time_batch", time_batch_late)
    _check(_run(capsys, "receive"))


@pytest.mark.slow
def test_member_takes_little_memory() -> None:
    """The baseline is 4,035 bytes per member (commit 81f05c6). As in `check`, 25% more is a regression."""
    assert measure_memory(make_authors(make_keyring(), 1_000)).median < 1.25 * 4_035


@pytest.mark.long
@pytest.mark.end_to_end
@pytest.mark.parametrize("name", long_except(WITH_PROCESSES, "up"))
def test_multiprocess_subjects_return_nonnegative_figures(capsys: pytest.CaptureFixture[str], name: str) -> None:
    _check(_run(capsys, name))


@pytest.mark.end_to_end
def test_http_runs_without_wrk(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(listing, "best_client", lambda: ("client", load_with_client))
    _check(_run(capsys, "http"))


def test_micro_every_subject_is_tested() -> None:
    assert {subject.name for subject in SUBJECTS} == {*IN_MEMORY, *WITH_PROCESSES}


@pytest.mark.slow
def test_sync_of_equal_views_has_constant_size(capsys: pytest.CaptureFixture[str]) -> None:
    sizes = {one["median"] for one in _run(capsys, "sync") if "equal views: bytes" in str(one["name"])}
    assert len(sizes) == 1


def test_micro_prints_machine_and_targets(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["micro", "--only", "handshake", "--tiny"]) == 0
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == this_machine().as_line()
    assert "CPython" in lines[0] or "PyPy" in lines[0]
    assert any(line.startswith("handshake, both sides") for line in lines)


def test_unknown_subject_error_lists_the_valid_ones(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["micro", "--only", "nothing"]) == 2
    assert "view-hash" in capsys.readouterr().err


def test_figure_median_and_quartiles() -> None:
    one = figure("x", "us", [1.0, 2.0, 3.0, 4.0, 100.0])
    assert (one.median, one.sample_count) == (3.0, 5)
    assert one.low < one.median < one.high < 100.0


@pytest.mark.parametrize(
    ("one", "is_met"),
    [
        (figure("x", "us", [2.0], at_most=2.0), True),
        (figure("x", "us", [2.1], at_most=2.0), False),
        (figure("x", "%", [85.0], at_least=85.0), True),
        (figure("x", "%", [84.0], at_least=85.0), False),
        (figure("x", "us", [1.0]), None),
    ],
)
def test_figure_target_is_inclusive_and_optional(one: Figure, is_met: bool | None) -> None:
    assert one.is_met is is_met
    line = format_figures([one])
    assert ("MISSED" in line, "met" in line) == (is_met is False, is_met is True)
