"""Streams that break or flood affect no other stream."""

from typing import cast

import pytest
import trio
import trio.testing

from shoal.node.transport.connection import ConnectionEnded, StreamConnection
from shoal.node.transport.driver import Driver
from shoal.protocol.purpose import Purpose
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.hello import PeerHello
from shoal.protocol.wire.message import SyncEnd
from tests.protocol.security.sample import make_initiator, make_responder


class BreakingStream:
    """Accepts no bytes; then returns garbage and breaks, like a peer that sends some and resets."""

    def __init__(self) -> None:
        self._broken = trio.Event()

    def reset(self) -> None:
        """Break the stream."""
        self._broken.set()

    async def send_all(self, data: bytes) -> None:
        """Wait until the reset."""
        await self._broken.wait()
        raise trio.BrokenResourceError

    async def receive_some(self, size_max: int) -> bytes:
        """Return what the kernel still had."""
        await self._broken.wait()
        return b"\x00\x00\x00\x20" + bytes(32)


def established() -> tuple[Initiator, Responder]:
    """Return a connection after its handshake."""
    one, other = make_initiator(), make_responder()
    proof = one.receive(other.receive(one.start()))
    other.receive(proof + one.accept())
    one.receive(other.accept())
    return one, other


async def test_stream_that_breaks_in_both_directions_raises_one_error() -> None:
    """If reader and writer fail at once, the stream ends with one ConnectionEnded, not with a group."""
    machine, _ = established()
    assert machine.channel is not None
    stream = BreakingStream()
    link = StreamConnection(cast(Driver, None), cast(trio.SocketStream, stream), 1, machine, Purpose.SYNC, trio.Lock())
    link.send(SyncEnd())
    async with trio.open_nursery() as nursery:

        async def reset() -> None:
            await trio.testing.wait_all_tasks_blocked()
            stream.reset()

        nursery.start_soon(reset)
        with pytest.raises(ConnectionEnded, match="violated the protocol"):
            await link._exchange_messages(machine.channel, cast(PeerHello, machine.peer), 5.0)


class Flood:
    """A stream that returns many frames at once, and ends."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    async def receive_some(self, size_max: int) -> bytes:
        """Return all frames, then the end."""
        data, self._data = self._data, b""
        return data


class RecordingLink(StreamConnection):
    """A connection that notes each message that it handles."""

    events: list[str]

    def _handle(self, text: bytes, peer: PeerHello) -> None:
        self.events.append("message")


async def test_other_tasks_run_between_messages_of_flooding_streams() -> None:
    """Between two messages of flooding streams other tasks run, as 64 large frames take 1.5 s to verify."""
    events: list[str] = []
    turn = trio.Lock()

    async def read() -> None:
        machine, sender = established()
        assert machine.channel is not None
        assert sender.channel is not None
        stream = Flood(b"".join(sender.channel.seal(b"text") for _ in range(5)))
        link = RecordingLink(cast(Driver, None), cast(trio.SocketStream, stream), 1, machine, Purpose.SYNC, turn)
        link.events = events
        with pytest.raises(ConnectionEnded, match="cut off"):
            await link._read(machine.channel, cast(PeerHello, machine.peer), 5.0)

    async def tick() -> None:
        while True:
            events.append("tick")
            await trio.lowlevel.checkpoint()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(tick)
        async with trio.open_nursery() as readers:
            for _ in range(8):
                readers.start_soon(read)
        nursery.cancel_scope.cancel()
    assert events.count("message") == 40
    assert max(len(run) for run in "".join(event[0] for event in events).split("t")) <= 2
