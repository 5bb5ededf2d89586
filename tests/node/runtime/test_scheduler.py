"""However many tasks become ready together, loop iterations stay short and every task gets to run."""

import time
from contextlib import suppress

import pytest
import trio
from trio.testing import MockClock, assert_no_checkpoints, wait_all_tasks_blocked

from shoal.node.runtime import scheduler
from shoal.node.runtime.scheduler import (
    BACKOFF_FACTOR,
    BUDGET_S,
    DEBT_ALLOWED_S,
    EXPENSIVE_S,
    POLLING_MAX,
    SLICE_S,
    Backoff,
    run_job,
    yield_if_busy,
)
from tests.support.rounds import counting_rounds

TASKS = 4 * POLLING_MAX


@pytest.mark.parametrize("work_s", [0.003, 0.02, 1.0])
async def test_iteration_exceeds_its_budget_by_two_tasks_at_most(mock_clock: MockClock, work_s: float) -> None:
    async def work() -> None:
        await yield_if_busy()
        rounds.note()
        mock_clock.jump(work_s)

    with counting_rounds(BUDGET_S) as rounds:
        async with trio.open_nursery() as nursery:
            for _ in range(TASKS):
                nursery.start_soon(work)
    assert rounds.counts.total() == TASKS
    assert BUDGET_S <= rounds.most * work_s <= BUDGET_S + 2 * work_s


async def test_no_checkpoint_within_the_budget(mock_clock: MockClock) -> None:
    await yield_if_busy()
    mock_clock.jump(BUDGET_S / 2)
    with assert_no_checkpoints():
        await yield_if_busy()


async def test_nobody_starves_if_every_iteration_is_over_budget() -> None:
    """One task runs per iteration, each as often as the others, and a cancelled task leaves the queue."""
    passed: list[int] = []

    async def work(number: int) -> None:
        with trio.CancelScope() as scope:
            if number % 2:
                scope.cancel()
            for _ in range(3):
                await yield_if_busy()
                rounds.note()
                passed.append(number)

    with counting_rounds() as rounds:
        async with trio.open_nursery() as nursery:
            for number in range(TASKS):
                nursery.start_soon(work, number)
    assert rounds.most == 1
    assert sorted(passed[: TASKS // 2]) == list(range(0, TASKS, 2))
    assert len(passed) == 3 * TASKS // 2


async def test_cheap_jobs_never_pause(mock_clock: MockClock) -> None:
    """Each takes as long as the rest of its request."""
    for _ in range(1_000):
        with assert_no_checkpoints():
            await run_job(mock_clock.jump, 0.001)
        mock_clock.jump(0.001)


async def test_long_jobs_run_one_at_a_time_in_order(autojump_clock: MockClock) -> None:
    ran: list[int] = []

    def job(number: int):
        for _ in range(10):
            ran.append(number)
            rounds.note()
            autojump_clock.jump(SLICE_S)
            yield
        return number

    async def run(number: int) -> None:
        await trio.sleep(number / 100)
        assert await run_job(job, number) == number

    with counting_rounds(BUDGET_S) as rounds:
        async with trio.open_nursery() as nursery:
            for number in (0, 5, 10, 15):
                nursery.start_soon(run, number)
    assert ran == sorted(ran)
    assert rounds.most <= 2


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_job_that_ends_early_does_not_block_others(autojump_clock: MockClock, is_cancelled: bool) -> None:
    def job(_: None):
        for _ in range(5):
            autojump_clock.jump(SLICE_S)
            yield
        raise ValueError

    with suppress(ValueError), trio.move_on_after(2 * SLICE_S if is_cancelled else 60):
        await run_job(job, None)
    await trio.sleep(1)
    with assert_no_checkpoints():
        assert await run_job(abs, -1) == 1


async def test_backlog_of_cheap_jobs_clears_at_once_and_in_order(autojump_clock: MockClock) -> None:
    """Afterwards, jobs run without queuing again."""
    ran: list[int] = []

    def job(number: int) -> None:
        rounds.note()
        ran.append(number)

    with counting_rounds(BUDGET_S) as rounds:
        await run_job(autojump_clock.jump, 1.0)
        async with trio.open_nursery() as nursery:
            for number in range(TASKS):
                nursery.start_soon(run_job, job, number)
                await wait_all_tasks_blocked()
    assert (ran, rounds.most) == (list(range(TASKS)), TASKS)
    await trio.sleep(DEBT_ALLOWED_S)
    with assert_no_checkpoints():
        await run_job(abs, 1)


async def test_backoff_does_not_charge_for_other_tasks(autojump_clock: MockClock) -> None:
    def job():
        for _ in range(3):
            autojump_clock.jump(SLICE_S)
            yield

    async def hog() -> None:
        for _ in range(10):
            autojump_clock.jump(1)
            await trio.lowlevel.checkpoint()

    backoff = Backoff()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(hog)
        await run_job(iter, backoff.measure("key", 1, job()))
        assert backoff.remaining_s("key", 2) <= 0


@pytest.mark.slow
async def test_job_is_not_charged_while_other_processes_have_the_cpu() -> None:
    def preempted():
        time.sleep(2 * EXPENSIVE_S)
        yield from ()

    backoff = Backoff()
    await run_job(iter, backoff.measure("key", 1, preempted()))
    assert backoff.remaining_s("key", 2) <= 0
    with assert_no_checkpoints():
        await run_job(abs, 1)


@pytest.mark.slow
async def test_job_is_charged_for_the_cpu_time_of_all_its_slices() -> None:
    def job():
        for _ in range(10):
            until = time.thread_time() + EXPENSIVE_S / 8
            while time.thread_time() < until:
                pass
            yield

    backoff = Backoff()
    began = trio.current_time()
    await run_job(iter, backoff.measure("key", 1, job()))
    assert backoff.remaining_s("key", 2) + trio.current_time() - began > BACKOFF_FACTOR * EXPENSIVE_S


async def test_client_with_a_token_does_not_wait_for_a_flood_without_one(mock_clock: MockClock) -> None:
    order = []

    async def serve(has_token: bool) -> None:
        scheduler.has_precedence.set(lambda: has_token)
        mock_clock.jump(2 * scheduler.BUDGET_S)
        await scheduler.yield_if_busy()
        mock_clock.jump(scheduler.BUDGET_S / 4)
        order.append(has_token)

    await scheduler.yield_if_busy()
    async with trio.open_nursery() as nursery:
        for _ in range(2_000):
            nursery.start_soon(serve, False)
        await trio.lowlevel.checkpoint()
        await trio.lowlevel.checkpoint()
        nursery.start_soon(serve, True)
    assert order.index(True) < 1_000
