"""However many tasks become ready together, a round of the loop stays short, and each task gets its turn."""

import pytest
import trio
from trio.testing import MockClock, assert_no_checkpoints

from shoal.scheduler import yield_if_busy
from tests.rounds import counting_rounds

TASKS = 4 * FRONT_MAX


@pytest.mark.parametrize("turn_s", [0.003, 0.02, 1.0])
async def test_round_takes_its_time_and_two_turns_at_most(mock_clock: MockClock, turn_s: float) -> None:
    """Small turns still share a round."""

    async def work() -> None:
        await yield_if_busy()
        rounds.note()
        mock_clock.jump(turn_s)

    with counting_rounds(ROUND_S) as rounds:
        async with trio.open_nursery() as nursery:
            for _ in range(TASKS):
                nursery.start_soon(work)
    assert rounds.counts.total() == TASKS
    assert ROUND_S <= rounds.most * turn_s <= ROUND_S + 2 * turn_s


async def test_turn_in_a_short_round_costs_no_checkpoint(mock_clock: MockClock) -> None:
    """A node without load answers as if there were no turns."""
    await yield_if_busy()
    mock_clock.jump(ROUND_S / 2)
    with assert_no_checkpoints():
        await yield_if_busy()


async def test_nobody_starves_where_every_round_is_spent() -> None:
    """Tasks that come back at once pass one a round, each as often as the others; who is cancelled leaves the line."""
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
