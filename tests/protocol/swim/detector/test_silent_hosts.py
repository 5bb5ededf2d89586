"""How a node handles silent hosts: final pings, relayed accusations, ring checks and dead relays."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Effect, Send
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack
from shoal.protocol.wire.statement import Statement
from tests.protocol.swim.bench import SUBJECT, advance, deliver_message, only, status
from tests.protocol.swim.detector.effects import pings, requests
from tests.protocol.swim.detector.silent_host import HOST_S, accuse_as_silent, dialed, nack, with_successors
from tests.protocol.wire.sample import Author

FINAL_PROBE_AT = HOST_S - Settings.lan().probe_timeout_s


def before_final_probe() -> Engine:
    """Return an engine that has found the subject's host silent, and is about to start the final probe."""
    engine, _ = dialed()
    nack(engine)
    advance(engine, FINAL_PROBE_AT - 0.01)
    return engine


def test_silent_host_survives_the_loss_of_four_final_pings() -> None:
    """After a short outage, the refutation has had no time to arrive by gossip."""
    engine = before_final_probe()
    sent = pings(advance(engine, HOST_S - 0.01))
    assert len(sent) == 5
    deliver_message(engine, HOST_S - 0.01, Ack(sent[-1].number, 0), sender=SUBJECT)
    advance(engine, HOST_S + 0.1)
    assert status(engine) is Status.SUSPECT


def count_relayed(effects: list[Effect], statement: Statement) -> int:
    """Count the transmissions of an accusation, except to its subject."""
    sends = [send for send in only(Send, effects) if send.to != statement.subject]
    return sum(claim.statement == statement for send in sends for claim in send.packet.claims)


def test_accusations_from_the_tenth_silent_host_on_are_relayed_only_six_times() -> None:
    engine, (accuser, *others) = with_successors(50)
    accusations = [accuse_as_silent(engine, 0.0, accuser, victim) for victim in others[-11:]]
    effects = advance(engine, 3.0)
    assert [count_relayed(effects, one) for one in accusations] == [8] * 9 + [6] * 2


@pytest.mark.parametrize(("suspect_count", "continues"), [(2, False), (3, True)])
def test_ring_check_passes_the_first_ack_once_a_quarter_are_suspects(suspect_count: int, continues: bool) -> None:
    """The member that acked may be too slowed down by dead relays to check its own successors in time."""
    engine, (first, second, *others) = with_successors(11)
    for victim in others[-suspect_count:]:
        accuse_as_silent(engine, 0.0, first, victim)
    (ping,) = pings(advance(engine, 0.01), first)
    effects = deliver_message(engine, 0.01, Ack(ping.number, 0), sender=first)
    assert bool(pings(effects, second)) is continues


@pytest.mark.parametrize(
    ("remote_count", "rtt_s", "is_told"),
    [(1, None, True), (1, 0.02, False), (0, None, False)],
    ids=["at an unknown distance", "overdue by its own round trip", "local"],
)
def test_ring_check_tells_a_successor_whose_ack_may_be_on_its_way(remote_count, rtt_s, is_told, monkeypatch) -> None:
    """A distant member would otherwise depend on gossip alone. One that is probably dead is sent nothing."""
    monkeypatch.setattr("shoal.protocol.swim.gossip.gossiper.Gossiper.broadcast", lambda *_: None)
    engine, (first, second, *others) = with_successors(11, remote_count)
    if rtt_s is not None:
        engine.context.times.of(first.id).add(rtt_s)
    accusations = {accuse_as_silent(engine, 0.0, others[0], victim) for victim in others[-2:]}

    effects = advance(engine, 0.14)
    (ping,) = pings(effects, second)
    effects += deliver_message(engine, 0.14, Ack(ping.number, 0), sender=second)

    def told(who: Author) -> set[Statement]:
        return {claim.statement for send in only(Send, effects) if send.to == who.id for claim in send.packet.claims}

    assert told(first) == (accusations if is_told else set())
    assert told(second) == accusations


def test_relay_that_others_find_silent_stops_counting_against_local_health() -> None:
    """A survivor whose relays died with the target would otherwise be slow to find the other victims."""
    engine, others = with_successors(7)
    advance(engine, 30.0)  # a relay's silence counts once it has outlasted the longest suspicion
    engine.prober.wake(30.0)
    now = 30.0
    effects: list[Effect] = []
    while not engine.context.awareness.score:
        now += 0.1
        effects += advance(engine, now)
    relay = next(who for who in others if who.id in requests(effects))
    accuser = next(who for who in others if who is not relay and engine.membership.get(who.id).status is Status.ALIVE)
    assert engine.context.awareness.score == 3
    accuse_as_silent(engine, now, accuser, relay)
    assert engine.context.awareness.score == 2
