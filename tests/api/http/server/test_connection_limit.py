"""Which connections stay open: each rule, and a law over any sequence of events."""

from dataclasses import dataclass, field

import pytest
import trio
import trio.testing
from hypothesis import given
from hypothesis import strategies as st

from shoal.api.http.server.connection_limit import (
    FIRST_HEAD_S,
    KEEP_ALIVE_S,
    RESERVED_MAX,
    SPARED_MAX,
    STALLED_S,
    ConnectionLimit,
)
from shoal.node.runtime.scheduler import yield_if_busy


@dataclass(eq=False)
class FakeConnection:
    """A connection that records when it was closed."""

    aborted_at: list[float] = field(default_factory=list)
    has_sent: bool = False

    def has_unread_input(self) -> bool:
        """Return whether the test has let its client send a request."""
        return self.has_sent

    def abort(self) -> None:
        """Record the time."""
        self.aborted_at.append(trio.current_time())

    def end_when_idle(self) -> None:
        """Do nothing: no server stops here."""


def enter_many(limit: ConnectionLimit, count: int) -> list[FakeConnection]:
    """Add `count` connections."""
    connections = [FakeConnection() for _ in range(count)]
    for connection in connections:
        limit.add(connection)
    return connections


async def test_first_request_has_a_short_timeout(autojump_clock: trio.testing.MockClock) -> None:
    """A connection is closed after FIRST_HEAD_S without a request, KEEP_ALIVE_S after its last, never in service."""
    limit = ConnectionLimit(10)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(limit.close_idle)
        await trio.testing.wait_all_tasks_blocked()
        silent, answered, busy = enter_many(limit, 3)
        began = trio.current_time()
        limit.mark_busy(answered)
        limit.mark_busy(busy)
        await trio.sleep(1)
        limit.mark_idle(answered)
        await trio.sleep(2 * KEEP_ALIVE_S)
        nursery.cancel_scope.cancel()
    assert [round(at - began, 3) for at in silent.aborted_at] == [FIRST_HEAD_S]
    assert [round(at - began, 3) for at in answered.aborted_at] == [1 + KEEP_ALIVE_S]
    assert busy.aborted_at == []


@pytest.mark.parametrize(("sent_count", "evicted"), [(0, 0), (3, 3), (SPARED_MAX + 5, SPARED_MAX)])
async def test_eviction_passes_over_some_connections_whose_request_has_arrived(sent_count: int, evicted: int) -> None:
    limit = ConnectionLimit(2 * SPARED_MAX)
    connections = enter_many(limit, 2 * SPARED_MAX)
    for connection in connections[:sent_count]:
        connection.has_sent = True
    enter_many(limit, 1)
    assert [index for index, one in enumerate(connections) if one.aborted_at] == [evicted]


async def test_sweeper_sleeps_while_nothing_is_due(autojump_clock: trio.testing.MockClock) -> None:
    """A later connection that is due before an earlier one is closed in time."""
    limit = ConnectionLimit(10)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(limit.close_idle)
        (early,) = enter_many(limit, 1)
        limit.mark_busy(early)
        limit.mark_idle(early)
        await trio.sleep(10)
        began = trio.current_time()
        (late,) = enter_many(limit, 1)
        await trio.sleep(FIRST_HEAD_S + 1)
        nursery.cancel_scope.cancel()
    assert [at - began for at in late.aborted_at] == [FIRST_HEAD_S]
    assert early.aborted_at == []


async def test_stuck_connection_is_closed_before_a_waiting_one(
    autojump_clock: trio.testing.MockClock,
) -> None:
    """With no idle connection, the one that is stuck in an answer for longest is closed."""
    limit = ConnectionLimit(3)
    connections = enter_many(limit, 3)
    for connection in connections:
        limit.mark_busy(connection)
    limit.record_progress(connections[1])
    limit.record_progress(connections[2])
    limit.end_sending(connections[1])
    assert limit.add(FakeConnection())  # its client may still read, so the new one is for supervisors
    await trio.sleep(STALLED_S)
    assert not limit.add(FakeConnection())
    assert [len(connection.aborted_at) for connection in connections] == [0, 0, 1]


async def test_reserved_connection_frees_no_slot() -> None:
    """A connection for supervisors is not closed for another, so the limit holds however often one is opened."""
    limit = ConnectionLimit(4)
    for connection in enter_many(limit, 4):
        limit.mark_busy(connection)
    for _ in range(3 * RESERVED_MAX):
        (silent, busy) = enter_many(limit, 2)
        limit.mark_busy(busy)
        assert len(limit.connections) <= 4 + RESERVED_MAX
        del silent


STEPS = ("add", "mark_busy", "mark_idle", "remove", "record_progress", "end_sending", "evict")


@pytest.mark.slow
@given(st.lists(st.tuples(st.sampled_from(STEPS), st.integers(0, 30)), max_size=120))
def test_bound_holds(steps: list[tuple[str, int]]) -> None:
    """No sequence of events leaves more connections open than the limit; all others were closed or have left."""
    room = 4

    async def run() -> None:
        limit = ConnectionLimit(room)
        known: list[FakeConnection] = []
        left: set[FakeConnection] = set()
        reserved: set[FakeConnection] = set()
        for step, number in steps:
            if step == "add":
                known.append(FakeConnection())
                if limit.add(known[-1]):
                    reserved.add(known[-1])
            elif step == "evict":
                limit.evict()
            elif known:
                chosen = known[number % len(known)]
                getattr(limit, step)(chosen)
                if step == "remove":
                    left.add(chosen)
            still = set(limit.connections)
            assert len(still - reserved) <= room
            assert len(still & reserved) <= RESERVED_MAX
            assert still == {one for one in known if not one.aborted_at and one not in left}

    trio.run(run)


async def test_token_takes_the_slot_of_a_connection_without_one() -> None:
    limit = ConnectionLimit(3)
    connections = enter_many(limit, 3)
    for connection in connections:
        limit.mark_busy(connection)
    limit.record_token(connections[0])
    for expected in ([0, 1, 0], [0, 1, 1]):
        (new,) = enter_many(limit, 1)
        limit.mark_busy(new)
        limit.record_token(new)
        assert not limit.is_reserved(new)
        assert [len(connection.aborted_at) for connection in connections] == expected
    (last,) = enter_many(limit, 1)
    limit.record_token(last)
    assert limit.is_reserved(last)


async def test_connection_waiting_for_the_scheduler_stays_open(autojump_clock: trio.testing.MockClock) -> None:
    """Its request is there, and the node is late; one that sent nothing is closed as ever."""
    limit = ConnectionLimit(200)
    silent, *asking = enter_many(limit, 100)

    async def serve(connection: FakeConnection) -> None:
        await yield_if_busy()
        limit.mark_busy(connection)
        autojump_clock.jump(FIRST_HEAD_S / 20)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(limit.close_idle)
        for connection in asking:
            nursery.start_soon(serve, connection)
        await trio.sleep(10 * FIRST_HEAD_S)
        nursery.cancel_scope.cancel()
    assert silent.aborted_at
    assert not any(connection.aborted_at for connection in asking)
