"""Periodic tasks that are due at about the same time share one wakeup."""

import trio
from trio.testing import MockClock

from shoal.node.process.periodic import sleep_until_due, until_due_s


async def test_periodic_tasks_started_at_different_times_wake_together(autojump_clock: MockClock) -> None:
    wakes: dict[float, list[float]] = {10.0: [], 30.0: [], 60.0: []}

    async def run(period_s: float) -> None:
        while True:
            await sleep_until_due(period_s)
            wakes[period_s].append(trio.current_time())

    began = trio.current_time()
    with trio.move_on_after(185.0):
        async with trio.open_nursery() as nursery:
            for period_s in wakes:
                await trio.sleep(3.3)
                nursery.start_soon(run, period_s)
    assert set(wakes[60.0]) < set(wakes[30.0]) < set(wakes[10.0])
    assert [len(moments) for moments in wakes.values()] == [18, 6, 3]
    assert autojump_clock.current_time() == began + 185.0


async def test_next_run_is_a_full_period_after_a_due_time(autojump_clock: MockClock) -> None:
    await sleep_until_due(10.0)
    assert until_due_s(10.0) == 10.0
    await trio.sleep(9.0)
    assert until_due_s(10.0) == 1.0
    assert autojump_clock.rate == 0.0
