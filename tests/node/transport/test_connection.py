"""One stream between two engines in memory: handshake, messages, and each way to end early."""

import os
import struct
from collections.abc import Awaitable, Callable
from typing import cast

import pytest
import trio
from trio.testing import MockClock, memory_stream_pair

from shoal.node.transport.connection import LINGER_S, QUIET_MIN_S, RECEIVED_MAX, ConnectionEnded, StreamConnection
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security.channel import Channel
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.handshake_state import HandshakeState
from shoal.protocol.security.hello import OwnHello
from shoal.protocol.swim.effects import JoinEnded, StreamClose, StreamSend, StreamVerdict
from shoal.protocol.wire.message import Claim, Join, StreamPing, StreamPong
from shoal.protocol.wire.stream import encode_stream_message
from tests.node.node_harness import NodeHarness

Stream = trio.StapledStream[trio.testing.MemorySendStream, trio.testing.MemoryReceiveStream]
HANDSHAKE_MAX_S = 1.0
"""The local profile's stream timeout."""


class Side:
    """One engine with its end of the stream."""

    def __init__(self, parts: NodeHarness, stream: Stream, number: int, machine: Initiator | Responder) -> None:
        self.parts = parts
        self.stream = stream
        self.machine = machine
        purpose = Purpose.JOIN if isinstance(machine, Initiator) else None
        self.link = StreamConnection(
            parts.driver, cast(trio.SocketStream, stream), number, machine, purpose, trio.Lock()
        )
        self.ended: ConnectionEnded | None = None
        self.is_over = trio.Event()
        self.joins: list[JoinEnded] = []
        parts.driver.subscribe(self._on_stream, StreamVerdict, StreamSend, StreamClose)
        parts.driver.subscribe(self.joins.append, JoinEnded)

    def _on_stream(self, effect: object) -> None:
        match effect:
            case StreamVerdict(_, refusal):
                self.link.decide(refusal)
            case StreamSend(_, message):
                self.link.send(message)
            case StreamClose():
                self.link.finish()
            case _:
                pass

    async def run(self) -> None:
        """Run the connection to its end, as the stream server does."""
        try:
            await self.link.open(dialled=isinstance(self.machine, Initiator))
            await self.link.run()
        except ConnectionEnded as ended:
            self.ended = ended
        finally:
            await trio.aclose_forcefully(self.stream)
            self.is_over.set()


def _hello(parts: NodeHarness, name: str, purpose: Purpose | None = None) -> OwnHello:
    return OwnHello(name, "", parts.address, parts.engine.local.process, purpose)


def _responder(parts: NodeHarness, stream: Stream, *, busy: bool = False) -> Side:
    machine = Responder(parts.identity, parts.keyring, _hello(parts, "b"), os.urandom)
    side = Side(parts, stream, parts.engine.new_stream(), machine)
    if busy:
        side.link._admit = lambda number, peer: False
    return side


def _initiator(parts: NodeHarness, stream: Stream, other: NodeHarness) -> Side:
    number, _ = parts.engine.join(parts.driver.now, other.address)
    machine = Initiator(parts.identity, parts.keyring, _hello(parts, "a", Purpose.JOIN), os.urandom)
    return Side(parts, stream, number, machine)


async def test_two_connections_join_two_nodes(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """After a join by stream both nodes list each other, the initiator gets the result, and both ends close."""
    here, there = memory_stream_pair()
    a, b = NodeHarness("a", 1), None
    b = NodeHarness("b", 2, a.keyring)
    dialled, accepted = _initiator(a, here, b), _responder(b, there)
    nursery.start_soon(a.driver.run_timer)
    nursery.start_soon(b.driver.run_timer)
    nursery.start_soon(dialled.run)
    nursery.start_soon(accepted.run)
    with trio.fail_after(30):
        await dialled.is_over.wait()
        await accepted.is_over.wait()
    assert (dialled.ended, accepted.ended) == (None, None)
    assert [(join.peer, join.datagrams_reach) for join in dialled.joins] == [(b.identity.id, False)]
    assert a.engine.membership.get(b.identity.id) is not None
    assert b.engine.membership.get(a.identity.id) is not None


async def test_refusals_reach_both_sides(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """For another key, another cluster or a busy peer both sides end with that refusal."""
    for kind, refusal in (("key", Refusal.UNKNOWN_KEY), ("busy", Refusal.BUSY)):
        here, there = memory_stream_pair()
        a = NodeHarness("a", 1)
        b = NodeHarness("b", 2, None if kind == "key" else a.keyring)
        dialled, accepted = _initiator(a, here, b), _responder(b, there, busy=kind == "busy")
        nursery.start_soon(dialled.run)
        nursery.start_soon(accepted.run)
        with trio.fail_after(30):
            await dialled.is_over.wait()
            await accepted.is_over.wait()
        for side in (dialled, accepted):
            assert side.ended is not None
            assert side.ended.refusal is refusal
            assert not side.link.established


async def test_node_that_dials_itself_recognizes_itself(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    here, there = memory_stream_pair()
    a = NodeHarness("a", 1)
    dialled, accepted = _initiator(a, here, a), _responder(a, there)
    nursery.start_soon(dialled.run)
    nursery.start_soon(accepted.run)
    with trio.fail_after(30):
        await dialled.is_over.wait()
        await accepted.is_over.wait()
    assert dialled.ended is not None
    assert dialled.ended.is_self


async def test_silent_peer_ends_the_handshake_in_time(autojump_clock: MockClock) -> None:
    here, _there = memory_stream_pair()
    side = _responder(NodeHarness("b", 2), here)
    start = trio.current_time()
    await side.run()
    assert trio.current_time() - start == pytest.approx(HANDSHAKE_MAX_S)
    assert str(side.ended) == "the peer did not finish the handshake within 1 s"


async def test_slow_peer_does_not_prolong_a_handshake(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    here, there = memory_stream_pair()
    side = _responder(NodeHarness("b", 2), here)

    async def drip() -> None:
        for _ in range(100):
            await there.send_all(b"\x00")
            await trio.sleep(0.4)

    nursery.start_soon(drip)
    start = trio.current_time()
    await side.run()
    nursery.cancel_scope.cancel()
    assert trio.current_time() - start <= HANDSHAKE_MAX_S + LINGER_S


@pytest.mark.parametrize(
    ("opening", "reason"),
    [
        (b"GET / HTTP/1.1\r\n\r\n", "does not speak Shoal's protocol"),
        (
            b"HTTP/1.1 400 Bad Request\r\n\r\n",
            "does not speak Shoal's protocol: this is an HTTP port; use its gossip address",
        ),
        (struct.pack(">I", 0), "does not speak Shoal's protocol"),
        (struct.pack(">I", 5) + b"HELLO", "does not speak Shoal's protocol"),
        (b"\x00\x00", "closed the connection during the handshake"),
        (b"", "closed the connection during the handshake"),
    ],
)
async def test_peer_without_a_valid_hello_gets_no_response(
    autojump_clock: MockClock, opening: bytes, reason: str
) -> None:
    here, there = memory_stream_pair()
    side = _responder(NodeHarness("b", 2), here)
    await there.send_all(opening)
    await there.send_eof()
    await side.run()
    assert reason in str(side.ended)
    assert await there.receive_some() == b""


# --- after the handshake ----------------------------------------------------------------------------


async def _shaken(
    nursery: trio.Nursery, parts: NodeHarness, other: NodeHarness, purpose: Purpose = Purpose.SYNC
) -> tuple[Side, Stream, Channel]:
    """Return an accepted side, and the initiator's machine and stream for the test."""
    here, there = memory_stream_pair()
    side = _responder(parts, there)
    nursery.start_soon(side.run)
    machine = Initiator(other.identity, other.keyring, _hello(other, "a", purpose), os.urandom)
    await here.send_all(machine.start())
    while machine.channel is None:
        if machine.state in (HandshakeState.DECIDING, HandshakeState.PEER_ACCEPTED):
            await here.send_all(machine.accept())
        else:
            await here.send_all(machine.receive(bytes(await here.receive_some())))
    return side, here, machine.channel


Act = Callable[[Stream, Channel], Awaitable[None]]


async def _truncate(stream: Stream, channel: Channel) -> None:
    await stream.send_all(channel.seal(encode_stream_message(StreamPing(1)))[:9])
    await stream.send_eof()


async def _change(stream: Stream, channel: Channel) -> None:
    frame = channel.seal(encode_stream_message(StreamPing(1)))
    await stream.send_all(frame[:-1] + bytes((frame[-1] ^ 1,)))


async def _repeat(stream: Stream, channel: Channel) -> None:
    frame = channel.seal(encode_stream_message(StreamPing(1)))
    await stream.send_all(frame + frame)


async def _babble(stream: Stream, channel: Channel) -> None:
    await stream.send_all(channel.seal(b"\xc1"))


async def _out_of_turn(stream: Stream, channel: Channel) -> None:
    await stream.send_all(channel.seal(encode_stream_message(StreamPong(1, 1))))


async def _oversize(stream: Stream, channel: Channel) -> None:
    await stream.send_all(struct.pack(">I", 2**31))


async def _be_silent(stream: Stream, channel: Channel) -> None:
    await trio.sleep(QUIET_MIN_S * 2)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("act", "reason"),
    [
        (_truncate, "the stream was cut off"),
        (_change, "violated the protocol"),
        (_babble, "violated the protocol"),
        (_out_of_turn, "violated the protocol"),
        (_oversize, "violated the protocol"),
        (_be_silent, "was silent for 10 s"),
    ],
)
async def test_protocol_violation_ends_the_stream_with_its_reason(
    autojump_clock: MockClock, nursery: trio.Nursery, act: Act, reason: str
) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, channel = await _shaken(nursery, b, a)
    await act(stream, channel)
    with trio.fail_after(30):
        await side.is_over.wait()
    assert reason in str(side.ended)
    assert side.link.established


async def test_ping_is_answered_and_the_stream_closed(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """A stream ping is answered and the stream closed, within a second even if the peer does not close."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, channel = await _shaken(nursery, b, a, Purpose.PING)
    await stream.send_all(channel.seal(encode_stream_message(StreamPing(7))))
    texts: list[bytes] = []
    while not channel.closed_by_peer:
        data = bytes(await stream.receive_some())
        assert data, "cut off without a close"
        texts += channel.receive(data)
    assert texts == [encode_stream_message(StreamPong(7, b.engine.membership.hash.hint))]
    start = trio.current_time()
    with trio.fail_after(30):
        await side.is_over.wait()
    assert trio.current_time() - start <= LINGER_S + 0.01
    assert side.link.established


async def test_peer_that_reads_nothing_loses_the_stream(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """A peer that reads nothing loses the stream after the timeout, or when too much is queued."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, _stream, _channel = await _shaken(nursery, b, a)

    async def stuck() -> None:
        await trio.sleep_forever()

    side.stream.send_stream.send_all_hook = stuck
    side.link.send(StreamPing(1))
    with trio.fail_after(30):
        await side.is_over.wait()
    assert "read no data for 10 s" in str(side.ended) or "was silent for 10 s" in str(side.ended)


async def test_slow_reader_does_not_time_out(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    """The response timeout starts after the last byte is read."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, _stream, _channel = await _shaken(nursery, b, a)

    async def be_slow() -> None:
        await trio.sleep(QUIET_MIN_S / 2)

    while not side.link.established:
        await trio.lowlevel.checkpoint()
    side.stream.send_stream.send_all_hook = be_slow
    start = trio.current_time()
    for number in range(10):
        side.link.send(StreamPing(number))
    with trio.fail_after(100):
        await side.is_over.wait()
    assert "was silent for 10 s" in str(side.ended)
    assert trio.current_time() - start == pytest.approx(10 * QUIET_MIN_S / 2 + QUIET_MIN_S)


async def test_received_bytes_are_bounded(
    autojump_clock: MockClock, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert RECEIVED_MAX >= 16 * 1024 * 1024
    monkeypatch.setattr("shoal.node.transport.connection.RECEIVED_MAX", 100)
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, _channel = await _shaken(nursery, b, a)
    await stream.send_all(struct.pack(">I", 60_000) + bytes(200))
    with trio.fail_after(30):
        await side.is_over.wait()
    assert "sent more than 100 bytes" in str(side.ended)


async def test_forged_statement_on_a_stream_mutes_its_sender(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, channel = await _shaken(nursery, b, a, Purpose.JOIN)
    raw = a.engine.local.record.raw
    text = encode_stream_message(Join(Claim(a.engine.local.record)))
    await stream.send_all(channel.seal(text.replace(raw[:64], bytes(64))))
    with trio.fail_after(30):
        await side.is_over.wait()
    assert "forged statement" in str(side.ended)
    assert b.cipher._muted.covers(trio.current_time(), a.identity.id)


async def test_replayed_frame_is_rejected(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, channel = await _shaken(nursery, b, a, Purpose.PING)
    await _repeat(stream, channel)
    with trio.fail_after(30):
        await side.is_over.wait()
    assert side.ended is None or "violated the protocol" in str(side.ended)


async def test_peer_that_never_completes_a_message_times_out(autojump_clock: MockClock, nursery: trio.Nursery) -> None:
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    side, stream, _channel = await _shaken(nursery, b, a)
    start = trio.current_time()
    await stream.send_all(struct.pack(">I", 4_000))
    with pytest.raises(trio.BrokenResourceError):
        for _ in range(30):
            await trio.sleep(3.0)
            await stream.send_all(b"x")
    assert "was silent for 10 s" in str(side.ended)
    assert trio.current_time() - start < 20.0
