"""Campaigns: the same results with each pool, and each lost run is reported."""

import os
import signal
import sys
import time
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

NAMES = ("crash", "steady")
SEEDS = range(1, 3)


def carry_out(pool: Pool) -> tuple[list[Result], str]:
    """Carry out a small campaign; return its results but for wall time, and the digest of all."""
    campaign = Campaign([SCENARIOS[name] for name in NAMES], SEEDS, encode=False)
    tally = Tally(campaign.scenarios)
    results = [replace(result, wall_s=0.0) for result in campaign.carry_out(pool, tally)]
    return results, tally.digest


@pytest.fixture(scope="module")
def alone() -> tuple[list[Result], str]:
    """What one process computes."""
    with open_pool(0) as pool:
        return carry_out(pool)


def test_campaign_has_the_same_results_with_two_jobs(alone: tuple[list[Result], str]) -> None:
    """Neither the number of processes nor who is done first changes anything, not even the order."""
    with open_pool(2) as pool:
        assert carry_out(pool) == alone
    assert len(alone[0]) == len(NAMES) * len(SEEDS)


@pytest.mark.long
def test_campaign_has_the_same_results_on_a_dask_cluster(alone: tuple[list[Result], str]) -> None:
    """The workers of a Dask cluster return the same results as this machine."""
    distributed = pytest.importorskip("distributed", reason="dask.distributed is an optional extra")
    with (
        distributed.LocalCluster(
            n_workers=2, threads_per_worker=1, processes=True, host="127.0.0.1", dashboard_address=None
        ) as cluster,
        open_pool(0, cluster.scheduler_address) as pool,
    ):
        assert carry_out(pool) == alone


def test_campaign_without_dask_names_what_to_install(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without Dask the refusal has the command that installs it."""
    monkeypatch.setitem(sys.modules, "distributed", None)
    with pytest.raises(InvalidRequest, match=r"pip install 'shoal\[dask\]'"):
        open_pool(0, "tcp://127.0.0.1:8786")


@pytest.mark.parametrize("address", ["nowhere", "tcp://", "tcp://host", "udp://127.0.0.1:8786", "127.0.0.1:8786"])
def test_campaign_refuses_what_is_no_address_of_a_scheduler(address: str) -> None:
    """An address that is none is refused at once, and nothing is dialled."""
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
def test_run_that_kills_its_process_is_lost_and_the_others_are_not() -> None:
    """The result of such a run names the signal; the runs beside it and after it have their usual results."""
    trials = [Trial("steady", seed, 5) for seed in (1, 2, 3)]
    with ProcessPool(1) as pool:
        pool.submit(0, trials[0])
        pool.submit(1, FatalTrial("steady", 9, 5))
        pool.submit(2, trials[1])
        results = _collect(pool, 3)
        pool.submit(3, trials[2])
        results |= _collect(pool, 1)
    (violation,) = results.pop(1).violations
    assert (violation.checker, violation.text) == (LOST, "the process that ran this died (SIGKILL)")
    assert list(results.values()) == [replace(run_trial(trial), wall_s=0.0) for trial in trials]


def test_run_whose_process_is_killed_once_is_done_again() -> None:
    """A run whose worker is killed from outside has its usual result."""
    with ProcessPool(1) as pool:
        pool.submit(0, Trial("steady", 1, 5))
        (worker,) = pool._executor._processes
        os.kill(worker, signal.SIGKILL)
        results = _collect(pool, 1)
    assert results[0] == replace(run_trial(Trial("steady", 1, 5)), wall_s=0.0)


@pytest.mark.long
def test_run_submitted_after_a_worker_died_is_done_with_new_ones() -> None:
    """A trial that is submitted to workers of which one has just died gets its result all the same."""
    with ProcessPool(1) as pool:
        pool.submit(0, Trial("crash", 1, 4))
        [(_, first)] = pool.collect()
        [worker] = pool._executor._processes
        os.kill(worker, signal.SIGKILL)
        while not pool._executor._flags.broken:
            time.sleep(0.01)
        pool.submit(1, Trial("crash", 1, 4))
        [(place, again)] = pool.collect()
    assert (place, again.digest) == (1, first.digest)


def test_campaign_without_loky_names_the_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without loky a campaign on several cores is refused with the command that installs it."""
    monkeypatch.setitem(sys.modules, "loky", None)
    with pytest.raises(InvalidRequest, match=r"pip install 'shoal\[simulations\]'"):
        open_pool(2)


class LastFirstPool:
    """Computes nothing until it holds all it may, and returns the last first."""

    in_flight_max = 4

    def __init__(self) -> None:
        self.held: list[tuple[int, Trial]] = []
        self.held_most = 0
        self.submitted = 0

    def submit(self, place: int, trial: Trial) -> None:
        """Keep it until `collect`."""
        self.held.append((place, trial))
        self.submitted += 1
        self.held_most = max(self.held_most, len(self.held))

    def collect(self) -> list[Placed]:
        """Return the latest; the first only when there is no other."""
        place, trial = self.held.pop()
        return [(place, result_of(trial))]


def result_of(trial: Trial) -> Result:
    """Return a result that shows whose it is."""
    return Result(trial.scenario, trial.seed, trial.nodes, "lan", "", (), {}, 0.0, 0.0, 0, "")


def trials() -> Iterator[Trial]:
    """Return trials without end."""
    return (Trial("steady", seed, 3) for seed in count())


def test_stream_results_come_in_order_of_their_trials() -> None:
    """Law: results come in the order of the trials, in whatever order they are done."""
    pool = LastFirstPool()
    assert [result.seed for result in stream_results(pool, islice(trials(), 200))] == list(range(200))


def test_stream_results_bounds_what_is_in_flight_and_what_waits() -> None:
    """Of endless trials only so many are submitted, and only so many results wait for a slow one."""
    pool = LastFirstPool()
    results = stream_results(pool, trials())
    assert next(results).seed == 0
    assert pool.held_most == pool.in_flight_max
    assert pool.submitted <= pool.in_flight_max * AHEAD_FACTOR


def test_stream_results_of_no_trials_is_empty() -> None:
    """No trials have no results."""
    assert list(stream_results(LastFirstPool(), [])) == []


def test_trial_whose_plan_cannot_be_drawn_is_a_violation(monkeypatch: pytest.MonkeyPatch) -> None:
    """A scenario that raises while it draws is shown, and does not end the campaign."""

    def draw(draft: Draft) -> None:
        raise KeyError(draft.seed)

    monkeypatch.setitem(SCENARIOS, "steady", replace(SCENARIOS["steady"], draw=draw))
    result = run_trial(Trial("steady", 7, 3, encode=True))
    (violation,) = result.violations
    assert violation.checker == EXCEPTION
    assert violation.text.startswith("raised KeyError: 7 (tests/simulations/campaign/test_campaign.py:")
    assert result.command == "python -m shoal.simulations run steady --nodes 3 --seed 7 --encode"


def test_describe_bounds_the_text_of_an_exception() -> None:
    """A long exception is described in one line of bounded length."""
    text = describe(ValueError("a\nb " * 500))
    assert text.startswith("raised ValueError: a b a b")
    assert len(text) < 400
    assert "\n" not in text
