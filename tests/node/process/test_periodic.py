"""Chores that are due in the same seconds share one wake-up."""

import trio
from trio.testing import MockClock

from shoal.node.process.periodic import sleep_until_due, until_due_s


async def test_chores_begun_at_any_time_wake_together(autojump_clock: MockClock) -> None:
    """Three chores begun apart are due at moments that they share, each as often as its period says."""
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


async def test_chore_is_never_due_at_once(autojump_clock: MockClock) -> None:
    """At the very moment a chore was due, the next time is a whole period away."""
    await sleep_until_due(10.0)
    assert until_due_s(10.0) == 10.0
    await trio.sleep(9.0)
    assert until_due_s(10.0) == 1.0
    assert autojump_clock.rate == 0.0
