"""Streams between members: which messages each accepts in which state, and when syncs are started."""

from collections.abc import Callable

import pytest

from shoal.protocol.error import MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.effects import Dial, JoinEnded, StreamClose, StreamSend
from shoal.protocol.swim.engine import Engine
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.sync.listing import END, START
from shoal.protocol.swim.sync.reasons import SyncReason
from shoal.protocol.swim.sync.streams import PEER_STREAMS_MAX, STREAMS_MAX
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Join,
    JoinAnswer,
    KeyringOffer,
    Ping,
    StreamMessage,
    StreamPing,
    StreamPong,
    SyncBuckets,
    SyncClaims,
    SyncEnd,
    SyncRoot,
    SyncSummaries,
)
from tests.protocol.swim.bench import (
    ME,
    PEER,
    SUBJECT,
    advance,
    deliver_message,
    messages_to,
    only,
    started,
    status,
)
from tests.protocol.swim.sync.quiet import end_sync, quiet_pair
from tests.protocol.wire.sample import author

MESSAGES: dict[str, StreamMessage] = {
    "ping": StreamPing(1),
    "pong": StreamPong(1, 1),
    "join": Join(Claim(PEER.record(5))),
    "answer": JoinAnswer(Claim(PEER.record(5)), True),
    "root": SyncRoot(bytes(16), bytes(16)),
    "buckets": SyncBuckets(bytes(4_096), bytes(16)),
    "summaries": SyncSummaries(b"", START, END, ()),
    "claims": SyncClaims((), (), (), True),
    "end": SyncEnd(),
    "keyring": KeyringOffer(()),
}


NOW = 1.5
"""The first probe has timed out by then, wherever in the first interval it began."""


def accepted(purpose: Purpose = Purpose.SYNC) -> tuple[Engine, int]:
    """Return an engine with a stream that PEER opened, and that is idle so far."""
    engine = started(ME, None, PEER.record(5))
    stream = engine.new_stream()
    engine.handle_stream_opened(0.0, stream, PEER.id, purpose)
    return engine, stream


def accepted_to_join() -> tuple[Engine, int]:
    """Return a stream that PEER opened to join."""
    return accepted(Purpose.JOIN)


def accepted_to_ping() -> tuple[Engine, int]:
    """Return a stream that PEER opened to ping."""
    return accepted(Purpose.PING)


def join_checked() -> tuple[Engine, int]:
    """Return a stream on which PEER sent Join, while this node pings it."""
    engine, stream = accepted_to_join()
    engine.handle_stream_message(0.0, stream, MESSAGES["join"])
    return engine, stream


def joining() -> tuple[Engine, int]:
    """Return a stream on which this node sent Join, and waits for the answer."""
    engine = started(ME)
    stream, _ = engine.join(0.0, PEER.record(5).address)
    effects = engine.handle_stream_opened(0.0, stream, PEER.id)
    assert only(StreamSend, effects) == [StreamSend(stream, Join(Claim(engine.local.record)))]
    return engine, stream


def probing() -> tuple[Engine, int]:
    """Return the stream of a probe that waits for its pong."""
    engine, stream = dialling()
    opened = engine.handle_stream_opened(NOW, stream, PEER.id)
    assert isinstance(only(StreamSend, opened)[0].message, StreamPing)
    return engine, stream


def dialling() -> tuple[Engine, int]:
    """Return the stream that a probe is dialing."""
    engine = started(ME, None, PEER.record(5))
    dials: list[Dial] = []
    while not dials and (due := engine.next_deadline()) is not None:
        dials = only(Dial, engine.handle_timer(due))
    (dial,) = dials
    assert dial.purpose is Purpose.PING
    return engine, dial.stream


ACCEPTED = {
    accepted: {"root"},
    accepted_to_join: {"join"},
    accepted_to_ping: {"ping"},
    join_checked: set[str](),
    joining: {"answer"},
    probing: {"pong"},
}


@pytest.mark.parametrize("situation", ACCEPTED)
@pytest.mark.parametrize("name", MESSAGES)
def test_stream_message_out_of_turn_is_malformed(situation, name: str) -> None:  # type: ignore[no-untyped-def]
    """Each state of a stream accepts its own messages; any other raises MalformedMessage, and is not merged."""
    engine, stream = situation()
    if name in ACCEPTED[situation]:
        engine.handle_stream_message(NOW, stream, MESSAGES[name])
        return
    root = engine.membership.hash.digest
    with pytest.raises(MalformedMessage):
        engine.handle_stream_message(NOW, stream, MESSAGES[name])
    assert engine.membership.hash.digest == root
    engine.handle_stream_closed(NOW, stream)
    assert len(engine.streams) == 0


def test_stream_message_on_a_closed_stream_is_ignored() -> None:
    engine = started(ME)
    assert engine.handle_stream_message(0.0, 77, SyncEnd()) == []


def test_stream_join_with_another_members_record_is_malformed() -> None:
    engine, stream = accepted_to_join()
    with pytest.raises(MalformedMessage, match="another member's"):
        engine.handle_stream_message(0.0, stream, Join(Claim(SUBJECT.record(5))))
    engine, stream = joining()
    with pytest.raises(MalformedMessage, match="another member's"):
        engine.handle_stream_message(0.0, stream, JoinAnswer(Claim(SUBJECT.record(5)), True))
    with pytest.raises(MalformedMessage, match="another member's"):
        engine.handle_stream_message(0.0, stream, JoinAnswer(Claim(PEER.accuse(ME.id, 5)), True))


def test_stream_ping_is_answered_and_closed() -> None:
    """A stream ping is answered with the view hash, and the stream is closed."""
    engine, stream = accepted_to_ping()
    effects = engine.handle_stream_message(0.0, stream, StreamPing(9))
    assert effects == [StreamSend(stream, StreamPong(9, engine.membership.hash.hint)), StreamClose(stream)]


def test_stream_pong_ends_the_probe() -> None:
    """A pong on a stream ends the probe without an accusation."""
    engine, stream = probing()
    probe = engine.prober.current
    assert probe is not None
    engine.handle_stream_message(NOW, stream, StreamPong(probe.number, engine.membership.hash.hint))
    assert engine.prober.current is None
    assert engine.counters.probe_failures == 0


@pytest.mark.parametrize("number", [0, 1 << 31])
def test_stream_pong_of_another_number_is_ignored(number: int) -> None:
    """A pong with another number than the probe's, which is random, does not end the probe."""
    engine, stream = probing()
    engine.handle_stream_message(NOW, stream, StreamPong(number, 0))
    assert engine.prober.current is not None


@pytest.mark.slow
def test_stream_opened_after_its_probe_was_over_is_closed() -> None:
    """A probe's stream that opens after the probe has ended is closed at once, so that neither side waits on it."""
    engine, stream = dialling()
    probe = engine.prober.current
    assert probe is not None
    deliver_message(engine, NOW, Ack(probe.number, engine.membership.hash.hint))
    assert engine.prober.current is None
    assert StreamClose(stream) in engine.handle_stream_opened(NOW, stream, PEER.id)
    assert len(engine.streams) == 0


def test_stream_that_failed_is_forgotten() -> None:
    engine, stream = dialling()
    engine.handle_stream_closed(NOW, stream, None, "refused")
    assert engine.pinger._dials == {}


def test_streams_are_bounded() -> None:
    """A stream beyond STREAMS_MAX is closed at once; the open ones continue."""
    engine = started(ME, None, PEER.record(5))
    for number in range(STREAMS_MAX):
        peer = MemberId(number.to_bytes(16, "big"))
        assert engine.handle_stream_opened(0.0, engine.new_stream(), peer, Purpose.SYNC) == []
    extra = engine.new_stream()
    assert engine.handle_stream_opened(0.0, extra, PEER.id, Purpose.SYNC) == [StreamClose(extra)]
    assert len(engine.streams) == STREAMS_MAX


def test_join_response_reports_udp_reachability() -> None:
    engine, stream = join_checked()
    (silent,) = only(StreamSend, advance(engine, 0.5))
    assert isinstance(silent.message, JoinAnswer)
    assert not silent.message.datagrams_reach
    engine, stream = accepted_to_join()
    effects = engine.handle_stream_message(0.0, stream, MESSAGES["join"])
    (ping,) = [message for message in messages_to(effects, PEER.id) if isinstance(message, Ping)]
    (answer,) = only(StreamSend, deliver_message(engine, 0.1, Ack(ping.number, 0)))
    assert isinstance(answer.message, JoinAnswer)
    assert answer.message.datagrams_reach


@pytest.mark.parametrize("settings", [Settings.lan(), Settings.wan(), Settings.local()], ids=lambda one: one.profile)
def test_join_is_answered_before_the_newcomer_gives_up(settings: Settings) -> None:
    """A join is answered within the newcomer's timeout also by a node with the worst awareness score."""
    engine = started(ME, settings)
    engine.context.awareness.apply_delta(7)
    stream = engine.new_stream()
    engine.handle_stream_opened(0.0, stream, PEER.id, Purpose.JOIN)
    engine.handle_stream_message(0.0, stream, MESSAGES["join"])
    effects = advance(engine, settings.stream_timeout_s * 0.9)
    assert [type(effect.message) for effect in only(StreamSend, effects)] == [JoinAnswer]


def test_join_checks_again_whether_datagrams_pass() -> None:
    """A newcomer whose responder got no ack pings it once more before it reports blocked datagrams."""
    for reach in (True, False):
        engine = started(ME)
        stream, _ = engine.join(0.0, PEER.record(5).address)
        engine.handle_stream_opened(0.1, stream, PEER.id)
        effects = engine.handle_stream_message(0.2, stream, JoinAnswer(Claim(PEER.record(5)), reach))
        assert sum(isinstance(message, Ping) for message in messages_to(effects, PEER.id)) == (0 if reach else 1)


def test_join_refused_or_interrupted_ends_with_its_reason() -> None:
    for refusal, reason in ((Refusal.NAME_IN_USE, ""), (None, "timed out")):
        engine = started(ME)
        stream, effects = engine.join(0.0, PEER.record(5).address)
        assert [dial.purpose for dial in only(Dial, effects)] == [Purpose.JOIN]
        ended = engine.handle_stream_closed(0.0, stream, refusal, reason)
        assert ended == [JoinEnded(stream, None, refusal, reason)]
        assert engine.handle_stream_closed(0.0, stream, refusal, reason) == []


def test_join_beyond_the_limit_is_interrupted() -> None:
    """Of two newcomers that were admitted for one seat the second one's join is interrupted."""
    engine = started(ME, Settings.lan(members_max=2), SUBJECT.record(5))
    stream = engine.new_stream()
    engine.handle_stream_opened(0.0, stream, PEER.id, Purpose.JOIN)
    assert StreamClose(stream) in engine.handle_stream_message(0.0, stream, MESSAGES["join"])
    assert status(engine, PEER) is None
    assert len(engine.streams) == 0


def test_syncs_are_limited_to_one_per_peer_and_one_start_per_second() -> None:
    engine = started(ME, None, PEER.record(5), SUBJECT.record(5))
    engine.gossip.queue.drop(PEER.id)
    engine.gossip.queue.drop(SUBJECT.id)
    engine.gossip.queue.drop(ME.id)
    engine.gossip.quiet_since = 0.0
    engine.anti_entropy.consider_hash(0.5, PEER.id, 1)
    assert only(Dial, engine.context.drain()) == []
    engine.anti_entropy.consider_hash(2.0, PEER.id, engine.membership.hash.hint)
    assert only(Dial, engine.context.drain()) == []
    engine.anti_entropy.consider_hash(2.0, PEER.id, 1)
    engine.anti_entropy.consider_hash(2.5, SUBJECT.id, 1)
    engine.anti_entropy.consider_hash(4.0, PEER.id, 1)
    (dial,) = only(Dial, engine.context.drain())
    engine.handle_stream_closed(4.0, dial.stream, None, "timed out")
    engine.anti_entropy.consider_hash(4.0, SUBJECT.id, 1)
    engine.anti_entropy.consider_hash(4.5, PEER.id, 1)
    assert len(only(Dial, engine.context.drain())) == 1


def test_sync_starts_when_gossip_has_too_many_broadcasts() -> None:
    """A different view hash during gossip starts a sync only if more broadcasts are queued than gossip can send."""
    engine = started(ME, None, PEER.record(5))
    engine.anti_entropy.consider_hash(5.0, PEER.id, 1)
    assert only(Dial, engine.context.drain()) == []
    engine.gossip.broadcast(5.0, *(Claim(author(number).record(5)) for number in range(100, 120)))
    engine.anti_entropy.consider_hash(5.0, PEER.id, 1)
    assert [dial.purpose for dial in only(Dial, engine.context.drain())] == [Purpose.SYNC]


def test_sync_that_fails_delays_the_next_with_that_peer() -> None:
    """A peer whose syncs fail gets its next one after 2 s, then 4 s, and so on; other peers are unaffected."""
    engine = started(ME, None, PEER.record(5), SUBJECT.record(5))
    for id in (PEER.id, SUBJECT.id, ME.id):
        engine.gossip.queue.drop(id)
    engine.gossip.quiet_since = 0.0
    began = []
    for now in (2.0, 3.5, 4.5, 6.0, 8.0, 9.0):
        engine.anti_entropy.consider_hash(now, PEER.id, int(now * 10))
        for dial in only(Dial, engine.context.drain()):
            began.append(now)
            engine.handle_stream_closed(now, dial.stream, None, "broken off")
    assert began == [2.0, 4.5, 9.0]
    engine.context.awareness.set_floor(0)  # this test serves no timers, which looks like a saturated host
    engine.anti_entropy.consider_hash(10.5, SUBJECT.id, 7)
    assert [dial.to for dial in only(Dial, engine.context.drain())] == [SUBJECT.id]


def test_stream_that_was_abandoned_does_not_count_as_the_peers() -> None:
    """A dialed stream that was abandoned and opens anyway is closed, and does not count as the peer's."""
    engine = started(ME, None, PEER.record(5))
    for _ in range(2 * PEER_STREAMS_MAX):
        stream, _ = engine.join(0.0, PEER.record(5).address)
        engine.handle_stream_closed(0.0, stream, None, "given up")
        assert engine.handle_stream_opened(0.0, stream, PEER.id) == [StreamClose(stream)]
    assert len(engine.streams) == 0
    assert not engine.streams.accepted()


def test_streams_of_one_peer_leave_room_for_others() -> None:
    """One peer can hold PEER_STREAMS_MAX streams open, and others still find room."""
    engine = started(ME, None, PEER.record(5), SUBJECT.record(5))
    closed = []
    for _ in range(12):
        stream = engine.new_stream()
        closed += only(StreamClose, engine.handle_stream_opened(1.0, stream, PEER.id, Purpose.SYNC))
    assert len(closed) == 12 - PEER_STREAMS_MAX
    assert only(StreamClose, engine.handle_stream_opened(1.0, engine.new_stream(), SUBJECT.id, Purpose.SYNC)) == []


def test_sync_without_changes_is_not_repeated_for_the_same_views() -> None:
    """A sync that changed nothing is not repeated while both view hashes are the same; a new hash starts one."""
    engine = quiet_pair()
    engine.anti_entropy.consider_hash(2.0, PEER.id, 1)
    (dial,) = only(Dial, engine.context.drain())
    end_sync(engine, 2.0, dial.stream, PEER.id)
    engine.anti_entropy.consider_hash(4.0, PEER.id, 1)
    assert only(Dial, engine.context.drain()) == []
    engine.anti_entropy.consider_hash(4.0, PEER.id, 2)
    assert only(Dial, engine.context.drain())


def test_sync_with_one_peer_does_not_settle_a_difference_with_another() -> None:
    """A peer whose view differed during a sync with another gets its own sync afterwards."""
    engine = quiet_pair()
    engine.anti_entropy.consider_hash(2.0, PEER.id, 1)
    (dial,) = only(Dial, engine.context.drain())
    engine.anti_entropy.consider_hash(2.1, SUBJECT.id, 2)
    end_sync(engine, 2.2, dial.stream, PEER.id)
    engine.context.drain()
    engine.anti_entropy.consider_hash(4.0, SUBJECT.id, 2)
    assert [dial.to for dial in only(Dial, engine.context.drain())] == [SUBJECT.id]


def test_periodic_sync_does_not_replace_an_interrupted_one() -> None:
    """A periodic sync with another peer does not replace one that was interrupted: that is repeated."""
    engine = quiet_pair()
    engine.anti_entropy.consider_hash(2.0, PEER.id, 1)
    (dial,) = only(Dial, engine.context.drain())
    engine.handle_stream_closed(2.0, dial.stream, None, "timed out")
    engine.syncs.request(4.0, SUBJECT.id, SyncReason.RECONNECTED)
    (dial,) = only(Dial, engine.context.drain())
    end_sync(engine, 4.0, dial.stream, SUBJECT.id)
    engine.context.awareness.set_floor(0)  # this test serves no timers, which looks like a saturated host
    engine.anti_entropy.consider_hash(6.0, PEER.id, 1)
    assert [dial.to for dial in only(Dial, engine.context.drain())] == [PEER.id]


def slow_syncs(agree: Callable[[float], int], periods: int) -> list[int]:
    """Return the periods in which a periodic sync was dialed.

    `agree` returns, by period, by which bits the peer's view hash differs from the engine's; an ack a second shows it.
    """
    engine = quiet_pair()
    dialled = []
    for period in range(periods):
        for second in range(30):
            engine.anti_entropy.consider_hash(
                period * 30.0 + second, PEER.id, agree(period) ^ engine.membership.hash.hint
            )
            for dial in only(Dial, engine.context.drain()):
                engine.handle_stream_closed(period * 30.0 + second, dial.stream, None, "")
        engine.anti_entropy.handle_sync_timer(period * 30.0 + 29.5)
        for dial in only(Dial, engine.context.drain()):
            dialled.append(period)
            engine.handle_stream_opened(period * 30.0 + 29.5, dial.stream, dial.to or PEER.id)
            engine.handle_stream_message(period * 30.0 + 29.6, dial.stream, SyncEnd())
            engine.context.drain()
    return dialled


def test_periodic_sync_is_skipped_nine_times_of_ten_while_all_agree() -> None:
    """While all view hashes agree, one periodic sync of ten is made; the first is chosen at random.

    It finds differences that no view hash shows.
    """
    dialled = slow_syncs(lambda _: 0, 35)
    first = dialled[0]
    assert 0 <= first <= 9
    assert dialled == list(range(first, 35, 10))


def test_periodic_sync_that_is_interrupted_is_repeated_next_period() -> None:
    engine = quiet_pair()
    dialled = []
    for period in range(22):
        now = period * 30.0
        engine.anti_entropy.consider_hash(now + 29.0, PEER.id, engine.membership.hash.hint)
        engine.anti_entropy.handle_sync_timer(now + 29.5)
        for dial in only(Dial, engine.context.drain()):
            dialled.append(period)
            engine.handle_stream_closed(now + 29.6, dial.stream, Refusal.BUSY)
    assert dialled == list(range(dialled[0], 22))


def test_periodic_sync_is_made_while_a_view_differs() -> None:
    assert slow_syncs(lambda period: int(period) % 2, 6) == [1, 3, 5]


@pytest.mark.parametrize("name", ["ping", "join", "root"])
@pytest.mark.parametrize("purpose", list(Purpose))
def test_stream_begins_with_a_message_of_its_purpose(name: str, purpose: Purpose) -> None:
    """The first message of a stream must fit the purpose that it was admitted for.

    So a stream for a sync cannot be used to join without the check of names.
    """
    engine = started(ME, None, PEER.record(5))
    stream = engine.new_stream()
    engine.handle_stream_opened(0.0, stream, PEER.id, purpose)
    fits = {"ping": [Purpose.PING], "join": [Purpose.JOIN, Purpose.INVITE], "root": [Purpose.SYNC]}
    if purpose in fits[name]:
        assert engine.handle_stream_message(0.0, stream, MESSAGES[name])
        return
    if purpose is Purpose.WATCH:  # it carries no messages
        assert engine.handle_stream_message(0.0, stream, MESSAGES[name]) == []
        return
    with pytest.raises(MalformedMessage, match="another purpose"):
        engine.handle_stream_message(0.0, stream, MESSAGES[name])
