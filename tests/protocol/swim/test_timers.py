"""The queue of all timers of an engine."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.swim import timers as timers_module
from shoal.protocol.swim.timers import Timer, TimerQueue
from tests.protocol.swim.bench import advance, started
from tests.protocol.wire.sample import author


def test_timers_fire_by_deadline_then_arming_order() -> None:
    """The earliest timer is due first, and of equal ones the first armed, so that a run can be repeated."""
    queue = TimerQueue()
    queue.arm(2.0, Timer.SYNC)
    queue.arm(1.0, Timer.PING, 7)
    queue.arm(1.0, Timer.PING, 3)
    assert queue.next_at() == 1.0
    assert queue.pop_due(0.9) is None
    assert [queue.pop_due(5.0) for _ in range(4)] == [
        ((Timer.PING, 7), 1.0),
        ((Timer.PING, 3), 1.0),
        ((Timer.SYNC, None), 2.0),
        None,
    ]


def test_rearming_replaces_the_deadline() -> None:
    queue = TimerQueue()
    queue.arm(1.0, Timer.PROBE)
    queue.arm(3.0, Timer.PROBE)
    assert queue.deadline(Timer.PROBE) == 3.0
    assert queue.pop_due(2.0) is None
    queue.arm(2.5, Timer.PROBE)
    assert queue.pop_due(9.0) == ((Timer.PROBE, None), 2.5)
    assert queue.pop_due(9.0) is None
    assert len(queue) == 0


def test_disarmed_timer_never_fires() -> None:
    """A disarmed timer is never due, and disarming one that is not armed does nothing."""
    queue = TimerQueue()
    queue.disarm(Timer.LEAVE)
    queue.arm(1.0, Timer.LEAVE)
    queue.disarm(Timer.LEAVE)
    assert queue.deadline(Timer.LEAVE) is None
    assert queue.next_at() is None


def test_stall_shifts_the_timers_that_judge_and_gives_them_a_grace_period() -> None:
    queue = TimerQueue()
    queue.arm(3.0, Timer.PROBE)
    queue.arm(5.5, Timer.PING, 7)
    queue.postpone(now=5.0, stall_s=2.0, grace_s=1.0)
    assert queue.deadline(Timer.PING, 7) == 7.5
    assert queue.pop_due(5.9) is None
    assert queue.pop_due(6.0) == ((Timer.PROBE, None), 6.0)


def test_stall_does_not_delay_the_timers_that_send() -> None:
    queue = TimerQueue()
    queue.arm(3.0, Timer.FACT_OUTBOX)
    queue.arm(5.5, Timer.HEARTBEAT)
    queue.postpone(now=5.0, stall_s=2.0, grace_s=1.0)
    assert (queue.deadline(Timer.FACT_OUTBOX), queue.deadline(Timer.HEARTBEAT)) == (5.0, 5.5)


@given(st.lists(st.tuples(st.sampled_from([Timer.PING, Timer.FACT_OUTBOX]), st.integers(0, 5), st.integers(0, 50))))
def test_next_judging_deadline_skips_sending_and_replaced_timers(plan: list[tuple[Timer, int, int]]) -> None:
    queue = TimerQueue()
    for timer, about, at in plan:
        queue.arm(at, timer, about)
    pings = {about: at for timer, about, at in plan if timer is Timer.PING}
    assert queue.next_judging_at(40) == min([40, *pings.values()])


@pytest.mark.slow
def test_rearming_keeps_the_heap_bounded() -> None:
    queue = TimerQueue()
    for step in range(100_000):
        queue.arm(float(step), Timer.GOSSIP)
    assert len(queue) == 1
    assert len(queue._heap) <= 64 + 2


keys = st.integers(0, 5)
steps = st.lists(st.one_of(st.tuples(keys, st.integers(0, 50)), st.tuples(keys, st.none())), max_size=60)


@pytest.mark.slow
@given(steps)
def test_deadline_queue_agrees_with_a_plain_dict(plan: list[tuple[int, int | None]]) -> None:
    """After any sequence of arming and disarming the queue returns the timers that a dict holds, earliest first."""
    queue, model = TimerQueue(), dict[int, float]()
    for key, at in plan:
        if at is None:
            queue.disarm(Timer.PING, key)
            model.pop(key, None)
        else:
            queue.arm(float(at), Timer.PING, key)
            model[key] = float(at)
    assert queue.next_at() == min(model.values(), default=None)
    got = []
    while (due := queue.pop_due(100.0)) is not None:
        got.append((due[0][1], due[1]))
    assert sorted(at for _, at in got) == [at for _, at in got]
    assert dict(got) == model


def test_disarming_keeps_the_heap_bounded() -> None:
    queue = TimerQueue()
    for step in range(10_000):
        queue.arm(1e6 + step, Timer.SYNC)
        queue.disarm(Timer.SYNC)
        queue.arm(float(step), Timer.GOSSIP)
    assert len(queue._heap) <= 64 + 2


def test_timer_backlog_is_not_a_stall(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stall postpones timers, so a backlog must not count as one. A real pause during the backlog does."""
    monkeypatch.setattr(timers_module, "DUE_AT_ONCE", 2)
    engine = started()
    advance(engine, 1.0)
    for number in range(10, 30):
        engine.context.timers.arm(1.0, Timer.REAP, author(number).id)
    for turn in range(5):
        engine.handle_timer(1.0 + 0.1 * turn)
    assert (len(engine.context.timers), engine.counters.stalls) == (10, 0)
    engine.handle_timer(3.0)
    assert engine.counters.stalls == 1
