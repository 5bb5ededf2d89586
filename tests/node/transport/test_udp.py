"""The UDP socket: bounded batches, oversized datagrams, and used addresses."""

import socket
from collections.abc import AsyncIterator

import pytest
import trio

from shoal.node.runtime.sockets import BIND_ATTEMPTS
from shoal.node.transport import udp
from shoal.node.transport.udp import BATCH_MAX, READ_SIZE, DatagramSocket, bind_pair
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.simulations.processes.port_block import free_port
from tests.support.needs import needs_ipv6, with_ipv6

ANY = Address("127.0.0.1", 0)


@pytest.fixture
async def datagrams() -> AsyncIterator[DatagramSocket]:
    """Bind a socket to any port of loopback."""
    bound = DatagramSocket(ANY)
    yield bound
    bound.close()


def _send(to: Address, *texts: bytes) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        for text in texts:
            sender.sendto(text, to)


async def test_drain_takes_at_most_a_batch(datagrams: DatagramSocket) -> None:
    count = BATCH_MAX + 10
    _send(datagrams.address, *(b"%d" % number for number in range(count)))
    received: list[bytes] = []
    assert datagrams.drain(received.append) == BATCH_MAX
    assert datagrams.drain(received.append) == 10
    assert datagrams.drain(received.append) == 0
    assert received == [b"%d" % number for number in range(count)]
    assert datagrams.traffic.datagrams_in == count
    assert datagrams.traffic.bytes_in == sum(map(len, received))


async def test_oversized_datagram_is_detected(datagrams: DatagramSocket) -> None:
    """An oversized datagram is read with one byte more than allowed, so that it is dropped and counted."""
    _send(datagrams.address, bytes(9_000), b"next")
    received: list[bytes] = []
    assert datagrams.drain(received.append) == 2
    assert list(map(len, received)) == [READ_SIZE, 4]


async def test_icmp_error_does_not_end_the_drain(datagrams: DatagramSocket) -> None:
    gone = DatagramSocket(ANY)
    address = gone.address
    gone.close()
    for _ in range(3):
        datagrams.send(b"anybody?", address)
    _send(datagrams.address, b"yes")
    received: list[bytes] = []
    with trio.fail_after(5):
        while not received:
            await trio.lowlevel.wait_readable(datagrams._socket)
            datagrams.drain(received.append)
    assert received == [b"yes"]


@pytest.mark.parametrize("bound", ["127.0.0.1", with_ipv6("::1"), with_ipv6("::")])
@pytest.mark.parametrize("target", ["127.0.0.1", with_ipv6("::1")])
async def test_either_socket_family_sends_to_both_ip_versions(bound: str, target: str) -> None:
    sender, receiver = DatagramSocket(Address(bound, 0)), DatagramSocket(Address(target, 0))
    try:
        for _ in range(2):
            sender.send(b"hello", receiver.address)
        received: list[bytes] = []
        with trio.fail_after(5):
            while len(received) < 2:
                await trio.lowlevel.wait_readable(receiver.fileno)
                receiver.drain(received.append)
        assert received == [b"hello"] * 2
        assert sender.traffic.unsent == 0
    finally:
        sender.close()
        receiver.close()


@needs_ipv6
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_ipv6_wildcard_sockets_receive_ipv4(host: str) -> None:
    datagrams, listener = bind_pair(Address("::", 0))
    try:
        port = datagrams.address.port
        assert datagrams.address == Address("::", port)
        sender = DatagramSocket(Address(host, 0))
        sender.send(b"hello", Address(host, port))
        sender.close()
        received: list[bytes] = []
        with trio.fail_after(5):
            await trio.lowlevel.wait_readable(datagrams.fileno)
            datagrams.drain(received.append)
        assert received == [b"hello"]
        socket.create_connection((host, port), timeout=5).close()
    finally:
        datagrams.close()
        listener.close()


async def test_unsent_datagram_is_counted(datagrams: DatagramSocket) -> None:
    datagrams.send(b"x", Address("127.255.255.255", 9))
    datagrams.send(bytes(70_000), datagrams.address)
    assert datagrams.traffic.unsent == 2
    assert datagrams.traffic.datagrams_out == 0
    datagrams.send(b"x", datagrams.address)
    assert datagrams.traffic.datagrams_out == 1


async def test_receive_forever_handles_datagrams_as_they_arrive(
    datagrams: DatagramSocket, nursery: trio.Nursery
) -> None:
    received: list[bytes] = []
    woken = trio.Event()

    def handle(datagram: bytes) -> None:
        received.append(datagram)
        woken.set()

    nursery.start_soon(datagrams.receive_forever, handle)
    for number in range(3):
        woken = trio.Event()
        _send(datagrams.address, b"%d" % number)
        with trio.fail_after(5):
            await woken.wait()
    assert received == [b"0", b"1", b"2"]


async def test_close_is_idempotent() -> None:
    bound = DatagramSocket(ANY)
    bound.close()
    bound.close()


async def test_pair_shares_one_port() -> None:
    datagrams, listener = bind_pair(ANY)
    try:
        assert datagrams.address == Address(*listener.getsockname())
        assert datagrams.address.port > 0
    finally:
        datagrams.close()
        listener.close()


@pytest.mark.parametrize("kind", [socket.SOCK_STREAM, socket.SOCK_DGRAM])
async def test_pair_names_a_port_in_use(kind: socket.SocketKind) -> None:
    with socket.socket(socket.AF_INET, kind) as holder:
        address = Address("127.0.0.1", free_port())  # the system assigns it to no other socket meanwhile
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, kind == socket.SOCK_STREAM)  # it may be in TIME_WAIT
        holder.bind(address)
        if kind == socket.SOCK_STREAM:
            holder.listen()
        with pytest.raises(InvalidRequest, match="the port is in use"):
            bind_pair(address)
    datagrams, listener = bind_pair(address)
    datagrams.close()
    listener.close()


async def test_pair_retries_when_the_tcp_port_is_taken(monkeypatch: pytest.MonkeyPatch) -> None:
    """With port 0 another port is tried if TCP's is used, a bounded number of times."""
    tried: list[Address] = []

    def refuse(address, kind, bind=udp._bind):
        if kind == socket.SOCK_DGRAM:
            return bind(address, kind)
        tried.append(address)
        raise OSError(98, "Address already in use")

    monkeypatch.setattr(udp, "_bind", refuse)
    with pytest.raises(InvalidRequest):
        bind_pair(ANY)
    assert len(tried) == BIND_ATTEMPTS


async def test_pair_rejects_an_address_of_another_machine() -> None:
    with pytest.raises(InvalidRequest, match=r"192\.0\.2\.1"):
        bind_pair(Address("192.0.2.1", 0))
