"""Pings for other members: what a relay does, and how much it does for one asker."""

import pytest

from shoal.protocol.swim.detector.ping import PINGS_MAX, RELAYS_BURST, RELAYS_EACH_MAX, RELAYS_PERIOD
from shoal.protocol.swim.effects import LeaveEnded
from shoal.protocol.swim.leave import LEAVE_FANOUT
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Nack, Ping, PingReq
from shoal.protocol.wire.packet import BUDGET_MS_MAX
from shoal.protocol.wire.statement import Record
from tests.protocol.swim.bench import (
    ACCUSER,
    FIRST,
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_claim,
    deliver_message,
    messages_to,
    only,
    started,
    statements_to,
)
from tests.protocol.wire.sample import author


def test_ping_is_answered_with_its_number_and_the_view_hash() -> None:
    engine = started(ME, Settings.lan(piggyback_probe=False), PEER.record(FIRST))
    assert messages_to(deliver_message(engine, 0.0, Ping(7)), PEER.id) == [Ack(7, engine.membership.hash.hint)]


def test_ping_from_an_unknown_address_is_not_answered() -> None:
    assert deliver_message(started(), 0.0, Ping(7), sender=SUBJECT) == []


def test_relay_sends_the_ack_to_the_asker() -> None:
    """A relay sends the target's ack to the asker, under the asker's number."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    asked = deliver_message(engine, 0.0, PingReq(7, SUBJECT.id, 500))
    (ping,) = messages_to(asked, SUBJECT.id)
    assert isinstance(ping, Ping)
    answer = deliver_message(engine, 0.1, Ack(ping.number, 0), sender=SUBJECT)
    assert messages_to(answer, PEER.id) == [Ack(7, engine.membership.hash.hint)]


def test_relay_accepts_the_ack_of_the_target_only() -> None:
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), ACCUSER.record(FIRST))
    (ping,) = messages_to(deliver_message(engine, 0.0, PingReq(7, SUBJECT.id, 500)), SUBJECT.id)
    assert isinstance(ping, Ping)
    assert messages_to(deliver_message(engine, 0.1, Ack(ping.number, 0), sender=ACCUSER), PEER.id) == []


def test_relay_sends_a_nack_while_the_asker_still_waits() -> None:
    """A relay sends its nack after four fifths of the asker's budget, while the asker still waits."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    deliver_message(engine, 0.0, PingReq(7, SUBJECT.id, 500))
    assert Nack(7) not in messages_to(advance(engine, 0.39), PEER.id)
    assert Nack(7) in messages_to(advance(engine, 0.41), PEER.id)


def test_relay_answers_at_once_for_itself_and_for_an_unknown_target() -> None:
    """A relay that is itself the target sends an ack; for an unknown target it sends a nack at once."""
    engine = started(ME, None, PEER.record(FIRST))
    assert messages_to(deliver_message(engine, 0.0, PingReq(7, ME.id, 500)), PEER.id) == [
        Ack(7, engine.membership.hash.hint)
    ]
    assert messages_to(deliver_message(engine, 0.0, PingReq(8, SUBJECT.id, 500)), PEER.id) == [Nack(8)]


def test_relay_serves_a_bounded_number_of_requests_of_one_asker() -> None:
    """A relay serves RELAYS_EACH_MAX requests of one asker at a time, and answers more with nacks.

    An honest member has one probe in progress.
    """
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), ACCUSER.record(FIRST))
    for number in range(RELAYS_EACH_MAX):
        assert Nack(number) not in messages_to(deliver_message(engine, 0.0, PingReq(number, SUBJECT.id, 500)), PEER.id)
    assert Nack(99) in messages_to(deliver_message(engine, 0.0, PingReq(99, SUBJECT.id, 500)), PEER.id)
    assert messages_to(deliver_message(engine, 0.0, PingReq(1, SUBJECT.id, 500), sender=ACCUSER), SUBJECT.id)
    advance(engine, 0.45)
    assert Nack(100) not in messages_to(deliver_message(engine, 0.5, PingReq(100, SUBJECT.id, 500)), PEER.id)


def test_relay_sends_pings_of_one_asker_at_a_limited_rate() -> None:
    """A relay sends one asker's pings at a bounded rate, however short their budgets; the rest get nacks."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST), ACCUSER.record(FIRST))
    pings, nacks = 0, 0
    for number in range(1_000):
        now = number / 100
        effects = [*deliver_message(engine, now, PingReq(number, ACCUSER.id, 1)), *advance(engine, now + 0.002)]
        pings += sum(isinstance(message, Ping) for message in messages_to(effects, ACCUSER.id))
        nacks += sum(isinstance(message, Nack) for message in messages_to(effects, PEER.id))
    assert engine.counters.relayed_pings <= RELAYS_BURST + 10 / RELAYS_PERIOD + 1
    assert engine.counters.relayed_pings <= pings <= engine.counters.relayed_pings + 30  # and this node's own probes
    assert nacks == 1_000


def test_relay_never_waits_longer_than_a_probe_timeout() -> None:
    """A request occupies a relay slot for at most one probe timeout, however large its budget."""
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    deliver_message(engine, 0.0, PingReq(7, SUBJECT.id, BUDGET_MS_MAX))
    assert Nack(7) in messages_to(advance(engine, 0.5), PEER.id)


@pytest.mark.slow
def test_relaying_for_many_leaves_room_for_own_pings() -> None:
    """Relaying for hundreds of identities leaves room for the pings with which this node leaves."""
    askers = [author(index) for index in range(20, 20 + PINGS_MAX)]
    engine = started(ME, None, PEER.record(FIRST), SUBJECT.record(FIRST))
    for asker in askers:
        deliver_claim(engine, 0.0, asker.record(FIRST))
        deliver_message(engine, 0.0, PingReq(1, SUBJECT.id, BUDGET_MS_MAX), sender=asker)
        deliver_message(engine, 0.0, PingReq(2, SUBJECT.id, BUDGET_MS_MAX), sender=asker)
    effects = engine.leave(0.0)
    informed = {
        who.id for who in (PEER, SUBJECT, *askers) if any(is_own_leave(s) for s in statements_to(effects, who.id))
    }
    assert len(informed) == LEAVE_FANOUT
    assert only(LeaveEnded, advance(engine, 6.0))


def is_own_leave(statement: object) -> bool:
    """Return whether a statement is this node's left record."""
    return isinstance(statement, Record) and statement.id == ME.id and statement.has_left
