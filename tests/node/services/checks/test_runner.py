"""When checks are run, how many at once, and how a run is cancelled."""

from itertools import pairwise
from random import Random

import pytest
import trio
from trio.testing import MockClock

from shoal.node.services.checks import tcp
from shoal.node.services.checks.result import CheckResult
from shoal.node.services.checks.runner import NETWORK_RUNS_MAX, PROGRAM_RUNS_MAX, CheckRunner
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from tests.node.services.checks.sample import definition


class SlowRuns:
    """A runner whose runs take as long as their check's timeout."""

    def __init__(self) -> None:
        self.begun: list[tuple[str, float]] = []
        self.cancelled: list[str] = []
        self.reports: list[tuple[str, float]] = []
        self.at_once = self.at_once_most = 0
        self.runner = CheckRunner(self._report, Random(7), self._perform)

    async def _perform(self, definition: CheckDefinition) -> CheckResult:
        self.begun.append((definition.id, trio.current_time()))
        self.at_once += 1
        self.at_once_most = max(self.at_once, self.at_once_most)
        try:
            await trio.sleep(definition.timeout_s)
        except trio.Cancelled:
            self.cancelled.append(definition.id)
            raise
        finally:
            self.at_once -= 1
        return CheckResult(CheckStatus.PASSING, "")

    def _report(self, id: str, result: CheckResult) -> None:
        self.reports.append((id, trio.current_time()))


async def test_first_run_is_jittered_and_later_runs_wait_one_interval(
    autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    house = SlowRuns()
    nursery.start_soon(house.runner.run)
    start = trio.current_time()
    for number in range(50):
        house.runner.start(definition(f"c{number}", tcp="x:1", interval_s=10.0, timeout_s=2.0))
    await trio.sleep(40)
    firsts = sorted(at - start for _, at in house.begun[:50])
    assert 0 <= firsts[0] < 2
    assert 8 < firsts[-1] <= 10
    own = [at for id, at in house.begun if id == "c7"]
    assert [round(later - earlier, 6) for earlier, later in pairwise(own)] == [12.0] * (len(own) - 1)
    assert len(own) >= 3


async def test_runner_that_is_stopped_reports_nothing(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """A stopped check reports nothing; one that is started again with its id is run as the new one alone."""
    house = SlowRuns()
    nursery.start_soon(house.runner.run)
    for id in ("gone", "again"):
        house.runner.start(definition(id, tcp="x:1", interval_s=1.0, timeout_s=100.0))
    await trio.sleep(5)
    house.runner.stop("gone")
    house.runner.stop("nobody")
    house.runner.start(definition("again", args=("x",), interval_s=50.0, timeout_s=1.0))
    await trio.sleep(500)
    assert sorted(house.cancelled) == ["again", "gone"]
    assert {id for id, _ in house.reports} == {"again"}
    times = [at for _, at in house.reports]
    assert all(later - earlier == pytest.approx(51.0) for earlier, later in pairwise(times))


@pytest.mark.slow
async def test_runner_limits_concurrency(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """Hung programs block only other programs, not the checks over the network."""
    house = SlowRuns()
    nursery.start_soon(house.runner.run)
    for number in range(100):
        house.runner.start(definition(f"s{number}", args=("x",), interval_s=1.0, timeout_s=1e6))
    await trio.sleep(5)
    assert house.at_once_most == PROGRAM_RUNS_MAX
    house.runner.start(definition("net", tcp="x:1", interval_s=1.0, timeout_s=0.5))
    await trio.sleep(5)
    assert [id for id, _ in house.reports] == ["net"] * 3
    for number in range(300):
        house.runner.start(definition(f"n{number}", tcp="x:1", interval_s=1.0, timeout_s=3.0))
    await trio.sleep(20)
    assert house.at_once_most == PROGRAM_RUNS_MAX + NETWORK_RUNS_MAX
    assert {f"n{number}" for number in range(300)} <= {id for id, _ in house.reports}  # each is run in turn


async def test_unexpected_exception_is_a_critical_result(autojump_clock, nursery, monkeypatch, contained_errors):
    async def fail(definition):
        raise RuntimeError("secret")

    monkeypatch.setattr(tcp, "check_tcp", fail)
    results = []
    runner = CheckRunner(lambda _, result: results.append(result), Random(1))
    nursery.start_soon(runner.run)
    runner.start(definition(tcp="x:1", interval_s=10.0))
    await trio.sleep(30)
    assert [result.status for result in results] == [CheckStatus.CRITICAL] * 3
    assert "secret" not in results[0].output
    assert [part for part, _ in contained_errors] == ["checks.runner"] * 3


async def test_interrupted_runs_are_repeated_after_a_restart(autojump_clock, nursery):
    house = SlowRuns()
    house.runner.start(definition("slow", tcp="x:1", interval_s=1.0, timeout_s=5.0))
    with trio.move_on_after(2):
        await house.runner.run()
    assert house.cancelled == ["slow"]
    nursery.start_soon(house.runner.run)
    await trio.sleep(6)
    assert [id for id, _ in house.reports] == ["slow"]


async def test_extra_run_replaces_a_run_in_progress(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """The earlier run may have reached a server that has exited since."""
    house = SlowRuns()
    nursery.start_soon(house.runner.run)
    house.runner.start(definition("slow", tcp="x:1", interval_s=1.0, timeout_s=10.0))
    await trio.sleep(5)
    await house.runner.run_each_once()
    assert (house.cancelled, house.reports) == (["slow"], [("slow", 15.0)])


async def test_checks_continue_after_an_unfinished_extra_run(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    house = SlowRuns()
    nursery.start_soon(house.runner.run)
    ids = {f"s{number}" for number in range(PROGRAM_RUNS_MAX + 2)}
    for id in ids:
        house.runner.start(definition(id, args=("x",), interval_s=1.0, timeout_s=10.0))
    async with trio.open_nursery() as extra:
        extra.start_soon(house.runner.run_each_once)
        await trio.sleep(2)
        house.runner.stop(ids.pop())
        extra.cancel_scope.cancel()
    assert house.reports == []
    await trio.sleep(30)
    assert {id for id, _ in house.reports} == ids
