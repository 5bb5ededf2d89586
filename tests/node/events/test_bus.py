"""The event bus: indexes, gaps, kinds and subscribers."""

from contextlib import aclosing

import pytest
import trio
from trio.testing import MockClock, wait_all_tasks_blocked

from shoal.node.events.bus import RING_MAX, EventBus
from shoal.node.events.event import (
    CATALOG,
    MEMBERS,
    ChangeBatch,
    EventKind,
    ServiceChange,
    ServiceChangeKind,
    parse_kinds,
)
from shoal.protocol.address import Address
from shoal.protocol.catalog.service import Service
from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId
from tests.api.memory_node import MemoryNode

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
    bus = EventBus(FIRST)
    for number in range(count):
        bus.add(float(number), _change(number))
    return bus


def _indexes(batch: ChangeBatch) -> list[int]:
    return [entry.index for entry in batch.entries]


def test_log_indexes_are_consecutive() -> None:
    bus = _filled(3)
    assert _indexes(bus.since(FIRST, 10)) == [FIRST + 1, FIRST + 2, FIRST + 3]
    assert bus.index == FIRST + 3


def test_log_returns_the_oldest_above_an_index() -> None:
    bus = _filled(10)
    batch = bus.since(FIRST + 4, 3)
    assert (_indexes(batch), batch.gap) == ([FIRST + 5, FIRST + 6, FIRST + 7], False)
    assert bus.since(bus.index, 5) == ChangeBatch((), False)


@pytest.mark.parametrize("index", [0, FIRST - 1, FIRST + 11, 2**60])
def test_index_of_another_run_is_a_gap(index: int) -> None:
    """An index from before the start, or a future one, returns all changes with a gap."""
    batch = _filled(10).since(index, 100)
    assert batch.gap
    assert len(batch.entries) == 10


def test_full_ring_forgets_the_oldest_and_reports_a_gap() -> None:
    """A full ring drops the oldest change, and a reader before it gets a gap, one at it none."""
    bus = _filled(RING_MAX + 5)
    oldest = bus.since(0, 1).entries[0].index
    assert oldest == FIRST + 6
    assert bus.since(FIRST, 1).gap
    assert bus.since(oldest - 2, 1).gap
    assert not bus.since(oldest - 1, 1).gap
    assert len(bus.since(0, 10 * RING_MAX).entries) == RING_MAX


def test_log_tracks_the_start_of_its_complete_history() -> None:
    bus = _filled(RING_MAX)
    assert bus.whole_since() == FIRST / 1000
    bus.add(5_000.0, _change(1))
    assert bus.whole_since() == 0.0
    assert [entry.at for entry in bus.after(4_095.0)] == [4_095.0, 5_000.0]
    bus.cut(6_000.0)
    assert bus.whole_since() == 6_000.0
    assert bus.after(0.0) == ()


def test_empty_log_has_no_gap_at_its_start() -> None:
    assert EventBus(FIRST).since(FIRST, 10) == ChangeBatch((), False)
    assert EventBus(FIRST).since(FIRST - 1, 10).gap


async def test_cut_log_has_a_gap_only_for_existing_readers(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    bus = _filled(3)
    batches: list[ChangeBatch] = []

    async def follow() -> None:
        async for batch in bus.follow(FIRST + 3):
            batches.append(batch)

    nursery.start_soon(follow)
    await wait_all_tasks_blocked()
    bus.cut(7.0)
    await wait_all_tasks_blocked()
    assert batches == [ChangeBatch((), True)]
    assert bus.since(FIRST + 1, 10) == ChangeBatch((), True)
    assert bus.since(bus.index, 10) == ChangeBatch((), False)
    bus.add(1.0, _change(4))
    assert not bus.since(bus.index - 1, 10).gap
    assert bus.since(FIRST + 3, 10).gap


async def test_waiters_are_woken_together(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    bus = _filled(1)
    woken: list[int] = []

    async def wait(above: int) -> None:
        await bus.wait_above(above)
        woken.append(above)

    for above in (FIRST, FIRST + 1, FIRST + 1, FIRST + 2):
        nursery.start_soon(wait, above)
    await wait_all_tasks_blocked()
    assert woken == [FIRST]
    bus.add(1.0, _change(1))
    await wait_all_tasks_blocked()
    assert woken == [FIRST, FIRST + 1, FIRST + 1]
    bus.add(2.0, _change(2))
    await wait_all_tasks_blocked()
    assert woken[-1] == FIRST + 2


async def test_follower_gets_every_change_once(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    bus = _filled(0)
    received: list[int] = []

    async def follow() -> None:
        async for batch in bus.follow(FIRST):
            assert not batch.gap
            received.extend(_indexes(batch))
            await trio.sleep(1)

    nursery.start_soon(follow)
    for number in range(20):
        bus.add(float(number), _change(number))
        await trio.sleep(0.3)
    await trio.sleep(5)
    assert received == list(range(FIRST + 1, FIRST + 21))


async def test_follower_that_falls_behind_gets_a_gap(autojump_clock: MockClock) -> None:
    bus = _filled(1)
    batches = bus.follow(FIRST)
    assert _indexes(await anext(batches)) == [FIRST + 1]
    for number in range(RING_MAX + 1):
        bus.add(0.0, _change(number))
    batch = await anext(batches)
    assert batch.gap
    assert len(batch.entries) == RING_MAX
    await batches.aclose()  # type: ignore[attr-defined]


REGISTERED = ServiceChange(ServiceChangeKind.REGISTERED, "0" * 26, "n2", Service("web", "web"))


async def test_service_burst_does_not_affect_member_readers():
    """Member events stay in the history, without a gap, and their waiters stay asleep."""
    bus = _filled(2)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(bus.wait_above, bus.index)
        nursery.start_soon(bus.wait_members_changed)
        await wait_all_tasks_blocked()
        for _ in range(2 * RING_MAX):
            bus.publish(REGISTERED)
        assert trio.lowlevel.current_statistics().tasks_runnable == 0
        nursery.cancel_scope.cancel()
    batch = bus.since(FIRST)
    assert (_indexes(batch), batch.gap, bus.index) == ([FIRST + 1, FIRST + 2], False, FIRST + 2)
    assert bus.whole_since() == FIRST / 1000
    assert bus.since(FIRST, kinds=CATALOG).gap


@pytest.mark.slow
def test_mixed_reader_gets_events_in_order_and_one_gap_per_loss():
    """Paging through a history that lost service events reports the loss once and skips no member event."""
    bus = EventBus(FIRST)
    for number in range(RING_MAX + 50):
        bus.publish(REGISTERED)
        if number % 2:
            bus.publish(_change(number))
    index, gaps, seen = FIRST, 0, []
    while (batch := bus.since(index, 10, MEMBERS | CATALOG)).entries:
        gaps, index = gaps + batch.gap, batch.entries[-1].index
        seen += _indexes(batch)
    assert gaps == 1
    assert seen == sorted(_indexes(bus.since(0)) + _indexes(bus.since(0, kinds=CATALOG)))


def test_subscriber_gets_only_the_changes_it_asked_for():
    """Without a filter, a subscriber gets all member changes and nothing else."""
    bus, updates, joins, everything = EventBus(FIRST), [], [], []
    bus.subscribe(updates.append, ChangeKind.UPDATE)
    bus.subscribe(joins.append, ChangeKind.JOIN)
    bus.subscribe(everything.append)
    bus.publish(_change(1))
    bus.publish(REGISTERED)
    assert (updates, joins, everything) == ([_change(1)], [], [_change(1)])


def test_kinds_are_parsed():
    """Names come in a list or separated by commas. An unknown or empty name is an error."""
    assert parse_kinds("service, check") == parse_kinds(["check", EventKind.SERVICE]) == CATALOG
    for wrong in ("services", "", "member,", []):
        with pytest.raises(InvalidRequest):
            parse_kinds(wrong)


async def test_node_changes_yields_the_kinds_that_were_asked_for(nursery):
    """A failed member is one member event for the default reader, and a serfHealth event for a reader of checks."""
    view = MemoryNode(2)
    nursery.start_soon(view.node.catalog.run)
    await wait_all_tasks_blocked()
    start = view.events.last_index(MEMBERS | CATALOG)
    view.set_status(2, Status.FAILED)
    async with aclosing(view.node.changes(start, kinds="check")) as checks:
        [entry] = (await anext(checks)).entries
    assert (entry.change.node, entry.change.check.id, entry.change.status.value) == ("n2", "serfHealth", "critical")
    async with aclosing(view.node.changes(start)) as members:
        kinds = [entry.change.kind for entry in (await anext(members)).entries]
    assert kinds == [ChangeKind.SUSPECT, ChangeKind.FAILED]
