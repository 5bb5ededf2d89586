"""Members that answer on streams but not on datagrams: reported when it is certain, and not for a lost datagram."""

from shoal.protocol.swim.detector.datagram_check import CHECKS_MAX, PAUSE_S, PINGS_EACH
from shoal.protocol.swim.effects import DatagramsBlocked, Dial, Effect, StreamClose
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Ack, Ping
from tests.protocol.swim.bench import FIRST, ME, PEER, advance, deliver_message, messages_to, only, started
from tests.protocol.wire.sample import Author, author


def probed(*others: Author) -> tuple[Engine, Dial]:
    """Return an engine whose first ping was not answered, and the stream that its probe then dialed."""
    engine = started(ME, Settings.lan(corroborate=False, final_probe=False), *(who.record(FIRST) for who in others))
    effects: list[Effect] = []
    while not (dials := only(Dial, effects)):
        due = engine.next_deadline()
        assert due is not None
        effects = engine.handle_timer(due)
    engine.prober.stop()
    return engine, dials[0]


def pings(effects: list[Effect], to: Author = PEER) -> list[Ping]:
    """Return the pings to one member."""
    return [message for message in messages_to(effects, to.id) if isinstance(message, Ping)]


def run_check(engine: Engine, now: float, dial: Dial) -> list[Effect]:
    """Open the probe's stream, and leave all pings unanswered until the check dials."""
    effects = engine.handle_stream_opened(now, dial.stream, PEER.id)
    wait_s = engine.context.settings.probe_timeout_s
    return effects + advance(engine, now + PINGS_EACH * wait_s + 0.01)


def test_member_that_answers_on_streams_alone_is_reported() -> None:
    """A member that answers on two streams, and on none of the pings between and after them, is reported once."""
    engine, dial = probed(PEER)
    effects = run_check(engine, 2.0, dial)
    assert len(pings(effects)) == PINGS_EACH
    assert only(DatagramsBlocked, effects) == []
    (last,) = only(Dial, effects)
    effects = engine.handle_stream_opened(4.0, last.stream, PEER.id)
    assert only(StreamClose, effects) == [StreamClose(last.stream)]
    assert len(pings(effects)) == 1
    assert only(DatagramsBlocked, advance(engine, 4.6)) == [DatagramsBlocked(PEER.id)]
    assert engine.counters.datagrams_blocked == 1


def test_one_answered_ping_ends_the_check() -> None:
    """Occasional datagram loss does not indicate a firewall."""
    for answered in range(PINGS_EACH):
        engine, dial = probed(PEER)
        effects = engine.handle_stream_opened(2.0, dial.stream, PEER.id)
        wait_s = engine.context.settings.probe_timeout_s
        for number in range(answered):
            effects = advance(engine, 2.0 + (number + 1) * wait_s + 0.001)
        (ping,) = pings(effects)
        deliver_message(engine, 2.0 + answered * wait_s + 0.002, Ack(ping.number, 0))
        assert only(Dial, advance(engine, 10.0)) == []


def test_late_ack_ends_the_check() -> None:
    """A paused process sends such an ack when it resumes and reads its socket."""
    engine, dial = probed(PEER)
    effects = run_check(engine, 2.0, dial)
    (last,) = only(Dial, effects)
    engine.handle_stream_opened(4.0, last.stream, PEER.id)
    deliver_message(engine, 4.1, Ack(pings(effects)[0].number, 0))
    assert only(DatagramsBlocked, advance(engine, 10.0)) == []


def test_member_that_is_gone_is_not_reported() -> None:
    """A member whose second stream does not open is left to the failure detector."""
    engine, dial = probed(PEER)
    (last,) = only(Dial, run_check(engine, 2.0, dial))
    assert only(DatagramsBlocked, engine.handle_stream_closed(4.0, last.stream, None, "no answer")) == []
    assert engine.counters.datagrams_blocked == 0


def test_member_that_was_reported_is_not_checked_again_soon() -> None:
    engine, dial = probed(PEER)
    (last,) = only(Dial, run_check(engine, 2.0, dial))
    engine.handle_stream_opened(4.0, last.stream, PEER.id)
    assert only(DatagramsBlocked, advance(engine, 4.5))
    check_again = engine.datagram_check.begin
    check_again(4.5 + PAUSE_S - 1, PEER.id)
    assert pings(engine.context.drain()) == []
    check_again(4.5 + PAUSE_S, PEER.id)
    assert len(pings(engine.context.drain())) == 1


def test_checks_are_bounded() -> None:
    crowd = [author(number) for number in range(10, 10 + 2 * CHECKS_MAX)]
    engine, _ = probed(*crowd)
    for who in crowd:
        engine.datagram_check.begin(2.0, who.id)
    effects = engine.context.drain()
    assert sum(len(pings(effects, who)) for who in crowd) == CHECKS_MAX
