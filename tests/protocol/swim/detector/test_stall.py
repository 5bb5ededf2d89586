"""A stall postpones the timers that judge a silence. Persistently late timers set a floor for the awareness score."""

from collections.abc import Iterable
from random import Random

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.stall import StallDetector
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.members.awareness import Awareness
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.packet import BUDGET_MS_MAX
from tests.protocol.swim.bench import (
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    only,
    started,
    statements_to,
    status,
)
from tests.protocol.wire.sample import author


def after_timers(lateness_s: Iterable[float], gap_s: float = 1.0, *, lha_probe: bool = True) -> Awareness:
    """Return the awareness of a node whose timers were this late, and whose probes all succeeded."""
    context = Context(MemberId(bytes(16)), Settings.lan(lha_probe=lha_probe), Random(1), lambda *_: None)
    detector, now = StallDetector(context, lambda _: None), 0.0
    for late_s in lateness_s:
        now += max(gap_s, late_s)
        detector.check(now, now - late_s)
        context.awareness.apply_delta(-1)
    return context.awareness


def test_score_follows_the_lateness_up_to_its_maximum() -> None:
    assert [after_timers([late_s] * 20).score for late_s in (0.009, 0.035, 0.2)] == [0, 3, 7]


def test_score_recovers_once_timers_are_on_time() -> None:
    assert after_timers([0.2] * 20 + [0.0] * 8).score == 0


def test_single_pause_sets_no_floor() -> None:
    assert after_timers([60.0]).floor == after_timers([60.0, 0.0]).floor == 0


def test_short_burst_raises_the_floor_by_one_point() -> None:
    assert after_timers([0.045] * 10, gap_s=0.0).floor == 1


def test_no_floor_without_local_health() -> None:
    assert after_timers([0.2] * 20, lha_probe=False).score == 0


@pytest.mark.parametrize(("floor", "timeout_s"), [(0, 4.0), (2, 12.0), (7, 24.0)])
def test_floor_stretches_a_suspicion_up_to_the_longest(floor: int, timeout_s: float) -> None:
    accuser = author(10)
    engine = started(ME, None, SUBJECT.record(FIRST), accuser.record(FIRST))
    engine.prober.stop()
    advance(engine, 0.0)  # a timer that fires on time would clear the floor
    engine.context.awareness.set_floor(floor)
    deliver_claim(engine, 0.0, accuser.accuse(SUBJECT.id, FIRST), sender=accuser)
    for at, expected in ((timeout_s - 0.01, Status.SUSPECT), (timeout_s + 0.01, Status.FAILED)):
        advance(engine, at)
        assert engine.membership.writable(SUBJECT.id).status is expected


def test_allowance_for_lateness_fits_in_a_ping_req_after_long_suspends() -> None:
    context = Context(MemberId(bytes(16)), Settings.lan(), Random(1), lambda *_: None)
    detector = StallDetector(context, lambda _: None)
    for day in range(1, 30):
        detector.check(day * 86_400.0, (day - 1) * 86_400.0)
    assert 2 * context.late_s * 1_000 < BUDGET_MS_MAX


def with_unsent_fact() -> Engine:
    """Return an engine that has published a fact at 10 s, and has not run its timers since."""
    engine = started(ME, None, PEER.record(FIRST))
    engine.prober.stop()
    advance(engine, 10.0)
    engine.put_fact(10.0, 1, b"key", b"value")
    return engine


@pytest.mark.parametrize("stall_s", [0.06, 3.0])
def test_fact_is_sent_as_soon_as_a_stall_ends(stall_s: float) -> None:
    engine = with_unsent_fact()
    effects = engine.handle_timer(10.0 + stall_s)
    assert engine.counters.stalls == 1
    assert engine.membership.facts.get(ME.id, b"key") in statements_to(effects, PEER.id)


def test_accusations_and_verdicts_wait_for_the_input_that_a_stall_left_unread() -> None:
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    engine.prober.stop()
    deliver_claim(engine, 0.0, PEER.accuse(SUBJECT.id, FIRST))
    advance(engine, 3.9)
    deliver_claim(engine, 3.9, author(10).record(FIRST))
    assert not only(Send, engine.handle_timer(7.0) + advance(engine, 7.4))
    assert status(engine) is Status.SUSPECT
    advance(engine, 7.6)
    assert status(engine) is Status.FAILED


def test_reading_the_backlog_of_a_stall_is_no_second_stall() -> None:
    """The fact's timer stays overdue for as long as the driver delivers datagrams."""
    engine = with_unsent_fact()
    for now in (13.0, 13.1, 13.2, 13.49):
        deliver_claim(engine, now, PEER.record(FIRST))
    assert (engine.counters.stalls, engine.context.stall_s) == (1, 3.0)


def test_second_pause_before_any_timer_has_run_is_a_stall() -> None:
    engine = with_unsent_fact()
    engine.context.timers.arm(10.1, Timer.REAP, SUBJECT.id)
    deliver_claim(engine, 13.0, PEER.record(FIRST))
    deliver_claim(engine, 16.0, PEER.record(FIRST))
    assert engine.counters.stalls == 2
    assert engine.context.timers.deadline(Timer.REAP, SUBJECT.id) == pytest.approx(16.5)


def test_overdue_sending_timer_does_not_hide_a_late_judging_one() -> None:
    engine = with_unsent_fact()
    deliver_claim(engine, 13.0, PEER.record(FIRST))
    engine.context.timers.arm(13.1, Timer.REAP, SUBJECT.id)
    deliver_claim(engine, 13.3, PEER.record(FIRST))
    assert engine.counters.stalls == 2
    assert engine.context.stall_s == pytest.approx(0.2)
