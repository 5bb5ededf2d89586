"""Virtual IPv4 sockets, with the methods that the node's transport and Trio's streams call.

They behave as Linux does where the failure detector can tell: a closed port refuses, a paused process still accepts,
an exit closes connections, a dead host is silent, and TCP retransmits with exponential backoff. There is no flow
control and no keepalive.
"""

import errno
import os
import socket
from collections import deque
from functools import partial
from typing import Any, Self

import trio

from shoal.simulations.operations.links import Transport
from shoal.simulations.operations.network import SUBNET, Interface, Network
from shoal.simulations.operations.router import Fate, Mapping

WILDCARD = "0.0.0.0"
QUEUED_MAX = 4_096
"""Datagrams that a paused process finds when it resumes."""
SOURCE_PORT = 49_152
"""Connections are not looked up by port, so they can share one."""
SYN_RETRY_S = 1.0
RETRANSMIT_S = 0.2
RETRANSMIT_MAX_S = 120.0
UNUSED_DESCRIPTOR = 2**30
"""`trio.lowlevel.notify_closing` needs a number that is not negative."""
FIN = b""


def _error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class VirtualSocket:
    """Binding and closing, which both transports share."""

    transport: Transport

    def __init__(self, network: Network, interface: Interface, opened: dict[VirtualSocket, None]) -> None:
        """`opened` is the process's table of open sockets."""
        self._network = network
        self._interface = interface
        self._opened = opened
        self._address = (WILDCARD, 0)
        self._readers = trio.lowlevel.ParkingLot()
        opened[self] = None

    @property
    def is_open(self) -> bool:
        return self in self._opened

    def bind(self, address: tuple[str, int]) -> Any:
        host, port = address
        if host not in (WILDCARD, "127.0.0.1", *self._interface.addresses):
            raise _error(errno.EADDRNOTAVAIL)
        if port and self._interface.bound.setdefault((self.transport, port), self) is not self:
            raise _error(errno.EADDRINUSE)
        self._address = address

    def getsockname(self) -> tuple[str, int]:
        return self._address

    def setblocking(self, _: bool) -> None:
        """Do nothing: the socket never blocks."""

    def setsockopt(self, *_: Any, **__: Any) -> None:
        """Ignore the option."""

    def getsockopt(self, level: int, optname: int, buflen: int | None = None) -> Any:
        """Report every flag as set, and every counter as zero."""
        del level, optname
        return 1 if buflen is None else bytes(buflen)

    def release(self) -> None:
        """Close the socket without telling its peer."""
        self._opened.pop(self, None)
        if self._interface.bound.get(key := (self.transport, self._address[1])) is self:
            del self._interface.bound[key]

    def close(self) -> None:
        self.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class UdpSocket(VirtualSocket):
    """Stands in for a non-blocking `socket.socket`."""

    transport = "udp"

    def __init__(self, network: Network, interface: Interface, opened: dict[VirtualSocket, None]) -> None:
        super().__init__(network, interface, opened)
        self._queue: deque[bytes] = deque()
        self._descriptor = UNUSED_DESCRIPTOR

    def fileno(self) -> int:
        return self._descriptor

    def close(self) -> None:
        self.release()
        self._descriptor = -1

    def connect(self, address: tuple[str, int]) -> None:
        """Choose the source address for a destination."""
        self._address = (_source_address(self._interface, address[0]), 0)

    def sendto(self, datagram: bytes, to: tuple[str, int]) -> None:
        if not self.is_open:
            return
        self._interface.bytes_sent += len(datagram)
        target = self._network.route(self._interface, to[0], "udp")
        if target and len(datagram) <= self._network.links.datagram_size_max(self._interface.name, target.name):
            delay_s = self._network.delay_s(self._interface, to[0])
            self._network.call_later(delay_s, partial(self._arrive, target, to[1], datagram))

    @staticmethod
    def _arrive(target: Interface, port: int, datagram: bytes) -> None:
        if (receiver := target.bound.get(("udp", port))) and len(receiver._queue) < QUEUED_MAX:
            receiver._queue.append(datagram)
            receiver._readers.unpark_all()

    def recv(self, size: int) -> bytes:
        if not self._queue:
            raise BlockingIOError
        return self._queue.popleft()[:size]

    async def wait_readable(self) -> None:
        if self._queue:
            await trio.lowlevel.checkpoint()
        else:
            await self._readers.park()


class TcpSocket(VirtualSocket, trio.socket.SocketType):
    """A listener, or one end of a connection. It stands in for both a `socket.socket` and its Trio wrapper."""

    transport = "tcp"
    type = socket.SOCK_STREAM
    did_shutdown_SHUT_WR = False  # noqa: N815  # Trio's name

    def __init__(self, network: Network, interface: Interface, opened: dict[VirtualSocket, None]) -> None:
        super().__init__(network, interface, opened)
        self._backlog: deque[TcpSocket] = deque()
        self._peer: TcpSocket | None = None
        self._mapping: Mapping | None = None
        """Set if this end has opened the connection through a router."""
        self._unsent: list[bytes] = []
        self._received = bytearray()
        self._has_fin = self._is_reset = False

    def fileno(self) -> int:
        return UNUSED_DESCRIPTOR if self.is_open else -1

    def listen(self, backlog: int = 0) -> None:
        """Do nothing: a bound socket accepts connections."""

    async def accept(self) -> tuple[TcpSocket, Any]:
        await trio.lowlevel.checkpoint()
        while not self._backlog:
            await self._readers.park()
        return self._backlog.popleft(), None

    async def connect(self, address: tuple[str, int]) -> None:
        network, retry_s = self._network, SYN_RETRY_S
        await trio.sleep(2 * network.delay_s(self._interface, address[0]))
        while not (self.is_open and (target := network.route(self._interface, address[0], "tcp"))):
            await trio.sleep(retry_s)
            retry_s *= 2
        listener = target.bound.get(("tcp", address[1]))
        if listener is None and not target.has_sidecar:
            raise _error(errno.ECONNREFUSED)
        self._address = (_source_address(self._interface, address[0]), SOURCE_PORT)
        if self._interface.router is not None and target is not self._interface:
            self._mapping = self._interface.router.mapping
        self._peer = accepted = TcpSocket(network, target, listener._opened if listener else {})
        accepted._peer, accepted._address = self, address
        if listener is None:  # the proxy finds no process to forward to
            accepted.close()
            return
        listener._backlog.append(accepted)
        listener._readers.unpark_all()

    def getpeername(self) -> tuple[str, int]:
        if self._peer is None:
            raise _error(errno.ENOTCONN)
        mapping = self._peer._mapping
        return self._peer._address if mapping is None else (mapping.address, SOURCE_PORT)

    async def send(self, data: Any, _flags: int = 0, /) -> int:
        await trio.lowlevel.checkpoint()
        self._check_usable()
        self._enqueue(bytes(data))
        return len(data)

    async def recv(self, size: int, _flags: int = 0, /) -> bytes:
        await trio.lowlevel.checkpoint()
        while not (self._received or self._has_fin):
            self._check_usable()
            await self._readers.park()
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def shutdown(self, flag: int) -> None:
        del flag
        if self.is_open and self._peer is not None and not self.did_shutdown_SHUT_WR:
            self.did_shutdown_SHUT_WR = True
            self._enqueue(FIN)

    def close(self) -> None:
        if self.is_open and self._peer is not None:
            self._enqueue(FIN)
        self.release()
        self._readers.unpark_all()

    def _check_usable(self) -> None:
        if self._is_reset or not self.is_open:
            raise _error(errno.ECONNRESET if self.is_open else errno.EBADF)

    def _enqueue(self, segment: bytes) -> None:
        self._interface.bytes_sent += len(segment)
        if not self._unsent:
            delay_s = self._network.delay_s(self._interface, self.getpeername()[0])
            self._network.call_later(delay_s, self._transmit)
        self._unsent.append(segment)

    def _transmit(self, retry_s: float = RETRANSMIT_S) -> None:
        peer = self._peer
        assert peer is not None
        target = self._network.route(self._interface, self.getpeername()[0], "tcp", is_reply=peer._mapping is not None)
        fate = self._fate_at_router(peer)
        if target is None or fate is Fate.VANISHES or self._address[0] not in self._interface.addresses:
            if self._interface.is_up and (self.is_open or retry_s < RETRANSMIT_MAX_S):
                self._network.call_later(retry_s, partial(self._transmit, min(2 * retry_s, RETRANSMIT_MAX_S)))
            return
        if fate is Fate.PASSES and target is peer._interface and peer.is_open:
            peer._received += b"".join(self._unsent)
            peer._has_fin |= FIN in self._unsent
            peer._readers.unpark_all()
        elif fate is Fate.DRAWS_RESET or not peer._unsent:  # a reset never overtakes data
            self._is_reset = True
            self._readers.unpark_all()
        self._unsent.clear()

    def _fate_at_router(self, peer: TcpSocket) -> Fate:
        if self._mapping is not None:
            return self._mapping.outbound
        if peer._mapping is None:
            return Fate.PASSES
        has_moved = peer._address[0] not in peer._interface.addresses
        return Fate.VANISHES if has_moved else peer._mapping.inbound


def _source_address(interface: Interface, destination: str) -> str:
    on_link = [address for address in interface.addresses if address.startswith(SUBNET)]
    if not interface.addresses:
        raise _error(errno.ENETUNREACH)
    return on_link[0] if on_link and destination.startswith(SUBNET) else interface.addresses[0]
