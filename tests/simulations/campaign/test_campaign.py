"""Campaigns: the same results with each pool, and each lost run is reported."""

import os
import signal
import sys
from collections.abc import Iterator
from dataclasses import replace
from itertools import count, islice
from typing import Any

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign import Campaign, Pool, Tally, Trial, open_pool, run_trial, stream_results
from shoal.simulations.campaign.pool import AHEAD_FACTOR, Placed
from shoal.simulations.campaign.process_pool import ProcessPool
from shoal.simulations.campaign.trial import EXCEPTION, LOST, describe
from shoal.simulations.result import Result
from shoal.simulations.scenario import Draft
from shoal.simulations.scenarios import SCENARIOS
from tests.support.polling import wait_until

NAMES = ("crash", "steady")
SEEDS = range(1, 3)


def carry_out(pool: Pool) -> tuple[list[Result], str]:
    """Run a small campaign. Return its results without wall times, and its digest."""
    campaign = Campaign([SCENARIOS[name] for name in NAMES], SEEDS, encode=False)
    tally = Tally(campaign.scenarios)
    results = [replace(result, wall_s=0.0) for result in campaign.carry_out(pool, tally)]
    return results, tally.digest


@pytest.fixture(scope="module")
def alone() -> tuple[list[Result], str]:
    """The results of a single-process campaign."""
    with open_pool(0) as pool:
        return carry_out(pool)


@pytest.mark.long
@pytest.mark.end_to_end
def test_campaign_has_the_same_results_with_two_jobs(alone: tuple[list[Result], str]) -> None:
    with open_pool(2) as pool:
        assert carry_out(pool) == alone
    assert len(alone[0]) == len(NAMES) * len(SEEDS)


@pytest.mark.long
def test_campaign_has_the_same_results_on_a_dask_cluster(alone: tuple[list[Result], str]) -> None:
    distributed = pytest.importorskip("distributed", reason="dask.distributed is an optional extra")
    with (
        distributed.LocalCluster(
            n_workers=2, threads_per_worker=1, processes=True, host="127.0.0.1", dashboard_address=None
        ) as cluster,
        open_pool(0, cluster.scheduler_address) as pool,
    ):
        assert carry_out(pool) == alone


def test_campaign_without_dask_names_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "distributed", None)
    with pytest.raises(InvalidRequest, match=r"pip install distributed"):
        open_pool(0, "tcp://127.0.0.1:8786")


@pytest.mark.slow
@pytest.mark.parametrize("address", ["nowhere", "tcp://", "tcp://host", "udp://127.0.0.1:8786", "127.0.0.1:8786"])
def test_invalid_scheduler_address_is_rejected_without_connecting(address: str) -> None:
    pytest.importorskip("distributed", reason="dask.distributed is an optional extra")
    with pytest.raises(InvalidRequest, match="is not a scheduler address"):
        open_pool(0, address)


def _die() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


class FatalTrial(Trial):
    """A trial that kills each process to which it is sent."""

    def __reduce__(self) -> tuple[Any, ...]:
        """Kill the process that reads it."""
        return _die, ()


def _collect(pool: ProcessPool, count: int) -> dict[int, Result]:
    results: dict[int, Result] = {}
    while len(results) < count:
        results.update(pool.collect())
    return {place: replace(result, wall_s=0.0) for place, result in results.items()}


@pytest.mark.long
def test_only_the_run_that_kills_its_worker_is_lost() -> None:
    trials = [Trial("steady", seed, 5) for seed in (1, 2, 3)]
    with ProcessPool(1) as pool:
        pool.submit(0, trials[0])
        pool.submit(1, FatalTrial("steady", 9, 5))
        pool.submit(2, trials[1])
        results = _collect(pool, 3)
        pool.submit(3, trials[2])
        results |= _collect(pool, 1)
    (violation,) = results.pop(1).violations
    assert (violation.checker, violation.text) == (LOST, "the worker process died (SIGKILL)")
    assert list(results.values()) == [replace(run_trial(trial), wall_s=0.0) for trial in trials]


@pytest.mark.end_to_end
def test_run_is_retried_after_its_worker_is_killed() -> None:
    with ProcessPool(1) as pool:
        pool.submit(0, Trial("steady", 1, 5))
        (worker,) = pool._executor._processes
        os.kill(worker, signal.SIGKILL)
        results = _collect(pool, 1)
    assert results[0] == replace(run_trial(Trial("steady", 1, 5)), wall_s=0.0)


@pytest.mark.long
def test_run_submitted_after_a_worker_died_uses_new_workers() -> None:
    with ProcessPool(1) as pool:
        pool.submit(0, Trial("crash", 1, 4))
        [(_, first)] = pool.collect()
        [worker] = pool._executor._processes
        os.kill(worker, signal.SIGKILL)
        wait_until("the pool notices the dead worker", lambda: bool(pool._executor._flags.broken))
        pool.submit(1, Trial("crash", 1, 4))
        [(place, again)] = pool.collect()
    assert (place, again.digest) == (1, first.digest)


def test_campaign_without_loky_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "loky", None)
    with pytest.raises(InvalidRequest, match=r"pip install loky"):
        open_pool(2)


class LastFirstPool:
    """A pool that waits until it is full, and then completes trials in reverse order."""

    in_flight_max = 4

    def __init__(self) -> None:
        self.held: list[tuple[int, Trial]] = []
        self.held_most = 0
        self.submitted = 0

    def submit(self, place: int, trial: Trial) -> None:
        """Queue the trial until `collect` is called."""
        self.held.append((place, trial))
        self.submitted += 1
        self.held_most = max(self.held_most, len(self.held))

    def collect(self) -> list[Placed]:
        """Complete the most recently submitted trial."""
        place, trial = self.held.pop()
        return [(place, result_of(trial))]


def result_of(trial: Trial) -> Result:
    """Return a result that identifies its trial."""
    return Result(trial.scenario, trial.seed, trial.nodes, "lan", "", (), {}, 0.0, 0.0, 0, "")


def trials() -> Iterator[Trial]:
    """Yield an endless sequence of trials."""
    return (Trial("steady", seed, 3) for seed in count())


def test_stream_results_come_in_order_of_their_trials() -> None:
    pool = LastFirstPool()
    assert [result.seed for result in stream_results(pool, islice(trials(), 200))] == list(range(200))


def test_stream_results_bounds_pending_trials_and_buffered_results() -> None:
    pool = LastFirstPool()
    results = stream_results(pool, trials())
    assert next(results).seed == 0
    assert pool.held_most == pool.in_flight_max
    assert pool.submitted <= pool.in_flight_max * AHEAD_FACTOR


def test_stream_results_of_no_trials_is_empty() -> None:
    assert list(stream_results(LastFirstPool(), [])) == []


def test_exception_while_generating_a_plan_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    def draw(draft: Draft) -> None:
        raise KeyError(draft.seed)

    monkeypatch.setitem(SCENARIOS, "steady", replace(SCENARIOS["steady"], draw=draw))
    result = run_trial(Trial("steady", 7, 3, encode=True))
    (violation,) = result.violations
    assert violation.checker == EXCEPTION
    assert violation.text.startswith("raised KeyError: 7 (tests/simulations/campaign/test_campaign.py:")
    assert result.command == "python -m shoal.simulations run steady --nodes 3 --seed 7 --encode"


def test_describe_bounds_the_text_of_an_exception() -> None:
    text = describe(ValueError("a\nb " * 500))
    assert text.startswith("raised ValueError: a b a b")
    assert len(text) < 400
    assert "\n" not in text
