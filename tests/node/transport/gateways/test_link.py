"""Only the exit of a member's process looks like an exit to its gateway. These tests need the kernel's TCP."""

import socket
import struct

import pytest
import trio
import trio.testing

from shoal.node.transport.gateways.link import QUEUED_MAX, Link
from shoal.protocol.security.channel import Channel, FrameCipher
from shoal.protocol.wire.link import LinkKind, LinkMessage
from tests.support.polling import until

DATAGRAM = LinkMessage(LinkKind.DATAGRAM, b"sealed")


class Ends:
    def __init__(self, gateway_stream, member_stream):
        up, down = bytes(32), b"\x01" * 32
        self.gateway = Link(gateway_stream, Channel(FrameCipher(down), FrameCipher(up)))
        self.member = Link(member_stream, Channel(FrameCipher(up), FrameCipher(down)))
        self.gateway_socket, self.member_socket = gateway_stream.socket, member_stream.socket

    async def has_exited(self):
        with trio.fail_after(10):
            await self.gateway.run(lambda _: None)
        return self.gateway.has_peer_exited


@pytest.fixture
async def ends():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    member = await trio.testing.open_stream_to_socket_listener(listener)
    async with listener, member, await listener.accept() as gateway:
        yield Ends(gateway, member)


async def test_closed_socket_is_an_exit(ends):
    ends.member_socket.close()
    assert await ends.has_exited()


async def test_link_that_the_member_gives_up_is_no_exit(ends):
    ends.member.scope.cancel()
    await ends.member.run(lambda _: None)
    ends.member_socket.close()
    assert not await ends.has_exited()


async def test_node_that_ends_with_unread_datagrams_has_exited(ends):
    """Closing a socket with unread data sends a reset, which alone would say nothing."""
    await ends.gateway_socket.send(b"unread")
    await trio.lowlevel.wait_readable(ends.member_socket)
    with trio.CancelScope() as node:
        node.cancel()
        await ends.member.run(lambda _: None)
    ends.member_socket.close()
    ends.gateway.send(DATAGRAM)
    assert await ends.has_exited()


@pytest.mark.parametrize("attempt", range(10))
async def test_reset_is_no_exit_even_if_a_write_sees_it_first(ends, attempt):
    """A router that has lost its mapping resets the link. After the write has taken the error, a read returns EOF."""
    del attempt  # Trio runs the reader and the writer in random order
    async with trio.open_nursery() as nursery:
        nursery.start_soon(ends.gateway.run, lambda _: None)
        await trio.testing.wait_all_tasks_blocked()
        ends.member_socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        ends.member_socket.close()
        ends.gateway.send(DATAGRAM)
    assert not ends.gateway.has_peer_exited


async def test_congested_link_drops_messages(ends, nursery):
    for _ in range(2 * QUEUED_MAX):
        ends.gateway.send(DATAGRAM)
    received = []
    nursery.start_soon(ends.gateway.run, lambda _: None)
    nursery.start_soon(ends.member.run, received.append)
    await until(lambda: len(received) >= QUEUED_MAX)
    ends.gateway.send(LinkMessage(LinkKind.PONG))
    await until(lambda: received[-1].kind is LinkKind.PONG)
    assert received[:-1] == [DATAGRAM] * QUEUED_MAX


async def test_queued_messages_take_one_write(ends, nursery, monkeypatch):
    """A busy gateway reads 64 datagrams in each loop iteration, and would otherwise never catch up."""
    writes = []
    send_all = trio.SocketStream.send_all
    monkeypatch.setattr(trio.SocketStream, "send_all", lambda *arguments: writes.append(1) or send_all(*arguments))
    for _ in range(64):
        ends.gateway.send(DATAGRAM)
    received = []
    nursery.start_soon(ends.gateway.run, lambda _: None)
    nursery.start_soon(ends.member.run, received.append)
    await until(lambda: len(received) == 64)
    assert len(writes) == 1
