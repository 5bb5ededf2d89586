"""Named timers."""

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from trio.testing import MockClock

from shoal.node.services.timers import STALE_MIN, Timers


async def _take(schedule: Timers, count: int) -> list[tuple[str, float]]:
    return [(await schedule.next_due(), trio.current_time()) for _ in range(count)]


async def test_schedule_returns_names_when_due(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """Names are due in the order of their times, even if one is moved, dropped or armed meanwhile."""
    schedule = Timers()
    start = trio.current_time()
    for name, at in (("a", 5.0), ("b", 3.0), ("c", 9.0), ("d", 1.0)):
        schedule.arm(name, start + at)
    schedule.arm("a", start + 7.0)
    schedule.disarm("d")
    schedule.disarm("nobody")
    assert len(schedule._armed) == 3

    async def arm_later() -> None:
        await trio.sleep(4)
        schedule.arm("e", start + 6.0)
        schedule.arm("c", start + 6.5)

    nursery.start_soon(arm_later)
    taken = [(name, at - start) for name, at in await _take(schedule, 4)]
    assert taken == [("b", 3.0), ("e", 6.0), ("c", 6.5), ("a", 7.0)]
    assert len(schedule._armed) == 0


async def test_schedule_without_names_waits(autojump_clock: MockClock) -> None:
    schedule = Timers()
    with trio.move_on_after(1000) as scope:
        await schedule.next_due()
    assert scope.cancelled_caught


@pytest.mark.parametrize("forth_and_back", [False, True])
async def test_rearming_a_timer_uses_bounded_memory(autojump_clock: MockClock, forth_and_back: bool) -> None:
    schedule = Timers()
    start = trio.current_time()
    for number in range(10_000):
        schedule.arm("a", start + 1e9 + (number % 2 if forth_and_back else number))
    assert len(schedule._heap) <= STALE_MIN + 3
    schedule.arm("a", start + 1.0)
    assert await _take(schedule, 1) == [("a", start + 1.0)]
    with trio.move_on_after(1e10) as scope:
        await schedule.next_due()
    assert scope.cancelled_caught


faults = st.lists(st.tuples(st.sampled_from("abcde"), st.one_of(st.none(), st.integers(0, 20))), max_size=80)


@pytest.mark.slow
@given(faults)
def test_each_timer_fires_once_at_its_last_deadline(faults: list[tuple[str, int | None]]) -> None:
    wanted: dict[str, int] = {}
    got: list[tuple[str, float]] = []

    async def main() -> None:
        schedule = Timers()
        for name, at in faults:
            if at is None:
                schedule.disarm(name)
                wanted.pop(name, None)
            else:
                schedule.arm(name, at)
                wanted[name] = at
        got.extend(await _take(schedule, len(wanted)))

    trio.run(main, clock=MockClock(autojump_threshold=0))
    assert sorted(got) == sorted(wanted.items())
    assert [at for _, at in got] == sorted(wanted.values())
