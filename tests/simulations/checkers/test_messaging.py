"""The checkers of events, queries and direct messages, each with an engine that breaks its law."""

import pytest
from msgspec.structs import replace

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.messaging.event_log import EventLog
from shoal.protocol.swim.messaging.event_repair import EventRepair
from shoal.protocol.swim.messaging.event_window import EventWindow
from shoal.protocol.swim.values.delivery import MessageEnded, MessageReceived, QueryEnded, QueryResponded
from shoal.protocol.swim.values.event import EventsDelivered, EventsLost
from shoal.simulations.faults import Ask, Crash, Cut, Fire, ForgeEvents, Join, Leave, Restart, SendMessage, Start
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world.signature_oracle import SignatureOracle

EVENTS = (
    (0.0, Crash(3)),
    (0.0, Restart(3, seed=0, messaging=False)),
    (0.5, Fire(0)),
    (1.0, Cut(0.5, (1,), ())),
    (1.1, Fire(0)),
    (2.5, Crash(2)),
    (2.6, Restart(2, seed=0)),
    (4.0, Start(0)),
)
REQUESTS = (
    (0.0, SendMessage(0, 1, 3_000, 1.0)),
    (0.0, Ask(0, 3_000, 1.0, declining=(1,), silent=(2,))),
    (1.0, Crash(3)),
    (1.0, SendMessage(0, 3, 10, 1.0)),
)


def broken_laws(faults, lasts_s=7.0):
    plan = Plan(
        scenario="user_events",
        seed=1,
        nodes=4,
        beginning="settled",
        faults=tuple(Planned(*planned) for planned in faults),
        lasts_s=lasts_s,
    )
    return {violation.checker for violation in Run(plan, SCENARIOS["user_events"]).carry_out("").violations}


def alter_effects(monkeypatch, kind, alter):
    """Make every engine emit `alter(effect)`, a list, in place of each effect of one kind."""
    emit = Context.emit

    def altered(self, effect):
        for one in alter(effect) if type(effect) is kind else [effect]:
            emit(self, one)

    monkeypatch.setattr(Context, "emit", altered)


@pytest.fixture(autouse=True)
def short_convergence_deadline(monkeypatch):
    monkeypatch.setattr("shoal.simulations.run.convergence_bound_s", lambda *_: 15.0)


@pytest.mark.slow
def test_production_engine_breaks_no_law():
    assert broken_laws(EVENTS) == broken_laws(REQUESTS) == set()


@pytest.mark.slow
def test_forgeries_are_delivered_only_without_the_signature_check(monkeypatch):
    faults = [(0.0, ForgeEvents(3, 2.0)), *((0.2 * number, Fire(0)) for number in range(1, 7))]
    assert broken_laws(faults, 2.0) <= {"convergence"}  # the forger is muted for longer than this deadline
    monkeypatch.setattr(SignatureOracle, "is_signed_by", lambda *_: True)
    assert "events-genuine" in broken_laws(faults, 2.0)


@pytest.mark.slow
def test_engine_that_ignores_its_cursors_is_caught(monkeypatch):
    monkeypatch.setattr(EventWindow, "restore", lambda *_: None)
    assert broken_laws(EVENTS) == {"events-in-order"}


@pytest.mark.slow
def test_engine_that_skips_events_silently_is_caught(monkeypatch):
    alter_effects(monkeypatch, EventsDelivered, lambda effect: [replace(effect, events=())])
    assert broken_laws(EVENTS) == {"events-in-order"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("leave", "rejoin"), [(Leave(1, stays=True), Join(1, 0)), (Leave(1), Restart(1, seed=0))], ids=["join", "restart"]
)
def test_member_that_left_is_owed_only_the_events_after_its_return(monkeypatch, leave, rejoin):
    faults = ((0.0, leave), (6.0, Fire(0)), (9.0, rejoin), (11.0, Fire(0)))
    assert broken_laws(faults, 12.0) == set()

    record_join = EventLog.record_join
    monkeypatch.setattr(EventLog, "record_join", lambda self, now: record_join(self, now + 60.0))
    assert broken_laws(faults, 12.0) == {"events-in-order"}


@pytest.mark.slow
def test_engine_that_overstates_a_loss_is_caught(monkeypatch):
    def lose(effect):
        return [EventsLost(effect.cursor.sender, effect.cursor.run, len(effect.events) + 1, effect.cursor)]

    alter_effects(monkeypatch, EventsDelivered, lose)
    assert "events-in-order" in broken_laws(EVENTS)


@pytest.mark.slow
def test_events_that_only_a_crashed_sender_had_are_owed_to_nobody():
    faults = ((0.0, Cut(1.0, (0,), ())), (0.1, Fire(0)), (0.5, Crash(0)), (2.0, Restart(0, seed=1)))
    assert broken_laws(faults) == set()


@pytest.mark.slow
def test_engine_that_does_not_repair_is_caught(monkeypatch):
    monkeypatch.setattr(EventRepair, "serve", lambda *_: None)
    assert broken_laws(EVENTS) == {"convergence"}


@pytest.mark.slow
def test_newcomer_that_delivers_old_events_is_caught(monkeypatch):
    start = EventLog.start
    monkeypatch.setattr(EventLog, "start", lambda self, now, cursors, _: start(self, now, cursors, float("-inf")))
    assert broken_laws(EVENTS) == {"no-old-events"}


@pytest.mark.slow
def test_engine_that_ignores_capabilities_is_caught(monkeypatch):
    monkeypatch.setattr(Context, "is_capable", lambda *_: True)
    assert broken_laws(EVENTS) == {"capability-respected"}


@pytest.mark.parametrize(
    ("kind", "alter", "law"),
    [
        (MessageReceived, lambda effect: [effect, effect], "messages-once"),
        (MessageReceived, lambda effect: [replace(effect, payload=effect.payload[:-1])], "messages-once"),
        (MessageEnded, lambda effect: [replace(effect, error=None)], "messages-once"),
        (MessageEnded, lambda effect: [effect, effect], "messages-once"),
        (MessageEnded, lambda effect: [], "convergence"),
        (QueryResponded, lambda effect: [effect, effect], "queries-exact"),
        (QueryResponded, lambda effect: [replace(effect, payload=b"other")], "queries-exact"),
        (QueryEnded, lambda effect: [replace(effect, unfinished=())], "queries-exact"),
        (QueryEnded, lambda e: [replace(e, declined=e.unfinished, unfinished=e.declined)], "queries-exact"),
    ],
)
def test_wrong_outcome_of_a_request_is_caught(monkeypatch, kind, alter, law):
    alter_effects(monkeypatch, kind, alter)
    assert broken_laws(REQUESTS, 2.0) == {law}


@pytest.mark.slow
def test_gap_is_kept_open_while_its_only_holder_is_considered_failed():
    """The sender has restarted, so the only member that n2 can reach at first denies the gap."""
    faults = (
        (0.0, Crash(3)),
        (0.0, Cut(20.0, (2,), ())),
        (0.5, Fire(0)),
        (2.0, Crash(0)),
        (2.1, Restart(0)),
        (6.0, Cut(30.0, (1,), ())),
    )
    assert broken_laws(faults, 50.0) == set()
