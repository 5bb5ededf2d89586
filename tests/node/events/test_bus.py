"""The ring of changes: increasing numbers, reported gaps, and waiting without cost."""

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from shoal.node.events.bus import RING_MAX, EventBus
from shoal.node.events.event import ChangeBatch
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId

FIRST = 1_000


def _change(number: int) -> Change:
    return Change(
        ChangeKind.UPDATE,
        MemberId(bytes(16)),
        f"n{number}",
        Address("127.0.0.1", 1),
        number,
        Status.ALIVE,
        float(number),
    )


def _filled(count: int) -> EventBus:
    journal = EventBus(FIRST)
    for number in range(count):
        journal.add(float(number), _change(number))
    return journal


def _indexes(batch: ChangeBatch) -> list[int]:
    return [entry.index for entry in batch.entries]


def test_log_numbers_changes_one_by_one() -> None:
    """The first change has the start's index plus one, and each next one the next."""
    journal = _filled(3)
    assert _indexes(journal.since(FIRST, 10)) == [FIRST + 1, FIRST + 2, FIRST + 3]
    assert journal.index == FIRST + 3


def test_log_returns_the_oldest_above_an_index() -> None:
    """`since` returns the oldest changes above an index up to the limit, and at the end none, without a gap."""
    journal = _filled(10)
    batch = journal.since(FIRST + 4, 3)
    assert (_indexes(batch), batch.gap) == ([FIRST + 5, FIRST + 6, FIRST + 7], False)
    assert journal.since(journal.index, 5) == ChangeBatch((), False)


@pytest.mark.parametrize("index", [0, FIRST - 1, FIRST + 11, 2**60])
def test_index_of_another_run_is_a_gap(index: int) -> None:
    """An index from before the start, or a future one, returns all changes with a gap."""
    batch = _filled(10).since(index, 100)
    assert batch.gap
    assert len(batch.entries) == 10


def test_full_ring_forgets_the_oldest_and_reports_a_gap() -> None:
    """A full ring drops the oldest change, and a reader before it gets a gap, one at it none."""
    journal = _filled(RING_MAX + 5)
    oldest = journal.since(0, 1).entries[0].index
    assert oldest == FIRST + 6
    assert journal.since(FIRST, 1).gap
    assert journal.since(oldest - 2, 1).gap
    assert not journal.since(oldest - 1, 1).gap
    assert len(journal.since(0, 10 * RING_MAX).entries) == RING_MAX


def test_log_knows_since_when_it_is_whole() -> None:
    """Nothing is missing since the start, the last change that was dropped, or a cut."""
    journal = _filled(RING_MAX)
    assert journal.whole_since() == FIRST / 1000
    journal.add(5_000.0, _change(1))
    assert journal.whole_since() == 0.0
    assert [entry.at for entry in journal.after(4_095.0)] == [4_095.0, 5_000.0]
    journal.cut(6_000.0)
    assert journal.whole_since() == 6_000.0
    assert journal.after(0.0) == ()


def test_empty_log_has_no_gap_at_its_start() -> None:
    """A ring without changes has no gap at its start."""
    assert EventBus(FIRST).since(FIRST, 10) == ChangeBatch((), False)
    assert EventBus(FIRST).since(FIRST - 1, 10).gap


async def test_cut_log_has_a_gap_for_present_readers(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """After `cut` present readers get a gap, and new ones do not."""
    journal = _filled(3)
    batches: list[ChangeBatch] = []

    async def follow() -> None:
        async for batch in journal.follow(FIRST + 3):
            batches.append(batch)

    nursery.start_soon(follow)
    await wait_all_tasks_blocked()
    journal.cut(7.0)
    await wait_all_tasks_blocked()
    assert batches == [ChangeBatch((), True)]
    assert journal.since(FIRST + 1, 10) == ChangeBatch((), True)
    assert journal.since(journal.index, 10) == ChangeBatch((), False)
    journal.add(1.0, _change(4))
    assert not journal.since(journal.index - 1, 10).gap
    assert journal.since(FIRST + 3, 10).gap


async def test_waiters_are_woken_together(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """All waiting tasks return with the first change above their index, and not before."""
    journal = _filled(1)
    woken: list[int] = []

    async def wait(above: int) -> None:
        await journal.wait_above(above)
        woken.append(above)

    for above in (FIRST, FIRST + 1, FIRST + 1, FIRST + 2):
        nursery.start_soon(wait, above)
    await wait_all_tasks_blocked()
    assert woken == [FIRST]
    journal.add(1.0, _change(1))
    await wait_all_tasks_blocked()
    assert woken == [FIRST, FIRST + 1, FIRST + 1]
    journal.add(2.0, _change(2))
    await wait_all_tasks_blocked()
    assert woken[-1] == FIRST + 2


async def test_follower_gets_every_change_once(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """A slow follower gets all changes in batches, in order, each once."""
    journal = _filled(0)
    received: list[int] = []

    async def follow() -> None:
        async for batch in journal.follow(FIRST):
            assert not batch.gap
            received.extend(_indexes(batch))
            await trio.sleep(1)

    nursery.start_soon(follow)
    for number in range(20):
        journal.add(float(number), _change(number))
        await trio.sleep(0.3)
    await trio.sleep(5)
    assert received == list(range(FIRST + 1, FIRST + 21))


async def test_follower_that_was_away_too_long_gets_a_gap(autojump_clock: MockClock) -> None:
    """A follower that missed more changes than the ring holds gets a gap, then what is held."""
    journal = _filled(1)
    batches = journal.follow(FIRST)
    assert _indexes(await anext(batches)) == [FIRST + 1]
    for number in range(RING_MAX + 1):
        journal.add(0.0, _change(number))
    batch = await anext(batches)
    assert batch.gap
    assert len(batch.entries) == RING_MAX
    await batches.aclose()  # type: ignore[attr-defined]
