"""Serves DNS over UDP and TCP.

One task reads datagrams and sends cached responses itself. It stops after `BATCH_S`, so that probes stay on time during
a flood, and the kernel drops what does not fit in the socket's buffer. A cache miss gets a task of its own, so that
cached names do not wait for it.
"""

import socket
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from functools import partial
from ipaddress import ip_address
from math import inf
from time import perf_counter
from typing import Any, Final

import trio

from shoal.api.dns.holding import TCP_HELD_MAX, UDP_HELD_MAX
from shoal.api.dns.query import QUERY_SIZE_MAX, DnsQuery, parse_query, receive_message
from shoal.api.dns.recursors import WAITING_MAX
from shoal.api.dns.responder import Displaced, Responder
from shoal.node.runtime.endpoint import Endpoint, host_of
from shoal.node.runtime.scheduler import yield_if_busy, yield_now
from shoal.node.runtime.sockets import bind_both, bind_dual_stack, bind_socket, grow_receive_buffer
from shoal.protocol.address import Address

BATCH_S: Final = 0.002
RECEIVE_BUFFER_SIZE: Final = 1 << 20
"""Holds a burst of about 2,000 queries, if the system allows this size."""
PENDING_MAX: Final = WAITING_MAX + UDP_HELD_MAX + TCP_HELD_MAX + 256
"""Queries that wait for a recursor or the catalog. A further cache miss is dropped (UDP) or pauses reading (TCP)."""
CONNECTIONS_MAX: Final = 128
"""Further connections are closed as soon as they are accepted."""
IDLE_S: Final = 8.0
"""The time that a TCP client has to read a response and send another query. It does not run while one is pending."""
LAST_QUERY_S: Final = 0.25
"""At shutdown, how long open connections are still read."""
DRAIN_S: Final = 2.5
"""At shutdown, the time to finish accepted queries. It covers a failover but not a timeout: new queries wait."""
CONTROL_SIZE: Final = socket.CMSG_SPACE(20)
"""Enough for an `in6_pktinfo`."""
MAPPED_PREFIX: Final = bytes(10) + b"\xff\xff"
"""How an IPv4 address begins on a dual-stack socket."""

Control = list[tuple[int, int, bytes]]


def open_sockets(address: Address, *, ipv6_only: bool = False) -> tuple[socket.socket, socket.socket]:
    """Return a UDP socket and a listening TCP socket on the same port. After an OSError, neither is left open."""
    return bind_dual_stack(address, lambda only: bind_both(address, partial(bind_socket, ipv6_only=only or ipv6_only)))


def _request_destinations(udp: socket.socket) -> None:
    """On a wildcard address, ask for each query's destination: clients ignore a response from any other address."""
    if not ip_address(host_of(udp)).is_unspecified:
        return
    if udp.family == socket.AF_INET6:
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_RECVPKTINFO, 1)
    else:
        udp.setsockopt(socket.IPPROTO_IP, socket.IP_PKTINFO, 1)


def _destination(udp: socket.socket, control: Control) -> str:
    """Return the address that a datagram was sent to, or the socket's own if the kernel did not report it."""
    for level, kind, info in control:
        if (level, kind) == (socket.IPPROTO_IP, socket.IP_PKTINFO):
            return str(ip_address(info[8:12]))
        if (level, kind) == (socket.IPPROTO_IPV6, socket.IPV6_PKTINFO):
            return str(ip_address(info[:16]))
    return host_of(udp)


class Server:
    """Owns the two sockets of `open_sockets`, or two endpoints."""

    def __init__(
        self, responder: Responder, udp: socket.socket | Endpoint, listening: socket.socket | Endpoint
    ) -> None:
        self._responder = responder
        self._supervisor = responder.supervisor
        self._stats = responder.stats
        self._udp = udp if isinstance(udp, Endpoint) else Endpoint.of(udp)
        self._listening = listening if isinstance(listening, Endpoint) else Endpoint.of(listening)
        self._pending = 0
        self._connections = 0
        self._reads: set[trio.CancelScope] = set()
        self._read_until = inf

    async def serve(
        self, shutdown: trio.Event | None = None, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED
    ) -> None:
        """Serve until canceled, or until `shutdown` is set and accepted queries are answered. Closes the sockets."""
        await self.serve_with((), shutdown, task_status)

    async def serve_with(
        self,
        others: Sequence[Server],
        shutdown: trio.Event | None = None,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Like `serve`, together with servers on other addresses that have the same responder."""
        with ExitStack() as sockets:
            for server in (self, *others):
                sockets.enter_context(server._udp)
                sockets.enter_context(server._listening)
            async with trio.open_nursery() as background:
                await background.start(self._responder.run)
                async with trio.open_nursery() as serving:
                    for server in (self, *others):
                        await serving.start(server._serve, shutdown)
                    task_status.started()
                background.cancel_scope.cancel()

    async def _serve(self, shutdown: trio.Event | None, task_status: trio.TaskStatus[None]) -> None:
        async with trio.open_nursery() as nursery:
            async with trio.open_nursery() as readers:
                self._supervisor.start(readers, self._listening.serve_streams, self._serve_connection, nursery)
                self._supervisor.start(readers, self._udp.serve, partial(self._read_datagrams, nursery))
                task_status.started()
                await (trio.Event() if shutdown is None else shutdown).wait()
                readers.cancel_scope.cancel()
            self._listening.close()
            self._responder.stop_holding()
            nursery.cancel_scope.deadline = trio.current_time() + DRAIN_S
            self._read_until = trio.current_time() + LAST_QUERY_S
            for read in self._reads:
                read.deadline = self._read_until

    # --- UDP ------------------------------------------------------------------------------------

    async def _read_datagrams(self, nursery: trio.Nursery, udp: socket.socket) -> None:
        grow_receive_buffer(udp, RECEIVE_BUFFER_SIZE)
        _request_destinations(udp)
        while True:
            await trio.lowlevel.wait_readable(udp)
            await yield_if_busy()
            self._supervisor.call(self._read_batch, nursery, udp)  # a restart would delay the other queries

    def _read_batch(self, nursery: trio.Nursery, udp: socket.socket) -> None:
        deadline = perf_counter() + BATCH_S
        while perf_counter() < deadline:
            try:
                packet, control, _, client = udp.recvmsg(QUERY_SIZE_MAX + 1, CONTROL_SIZE)
            except OSError:  # nothing is left to read, or an ICMP error for an earlier response
                return
            is_rejected = self._udp.is_filtered and not self._udp.admits(_destination(udp, control))
            if is_rejected or (query := parse_query(packet)) is None:
                self._stats.dropped += 1
            elif (response := self._responder.respond_now(query, is_tcp=False, client=client[0])) is not None:
                self._send(udp, response, control, client)
            elif self._pending < PENDING_MAX:
                self._pending += 1
                nursery.start_soon(self._respond_later, udp, query, control, client)
            else:
                self._stats.dropped += 1

    async def _respond_later(self, udp: socket.socket, query: DnsQuery, control: Control, client: Any) -> None:
        try:
            with self._supervisor.contain(__name__):
                await yield_if_busy()
                try:
                    response = await self._responder.respond(query, is_tcp=False, client=client[0])
                except Displaced:
                    self._stats.dropped += 1
                else:
                    self._send(udp, response, control, client)
        finally:
            self._pending -= 1

    def _send(self, udp: socket.socket, response: bytes, control: Control, client: Any) -> None:
        if control and control[0][0] == socket.IPPROTO_IP:
            level, kind, info = control[0]  # an `in_pktinfo`: interface, source to send from, received destination
            control = [(level, kind, bytes(4) + info[8:12] + bytes(4))]
        elif control and control[0][2].startswith(MAPPED_PREFIX):
            level, kind, info = control[0]  # an `in6_pktinfo`: address, interface. As above, routing picks the latter.
            control = [(level, kind, info[:16] + bytes(4))]
        try:
            udp.sendmsg((response,), control, 0, client)
        except OSError:
            self._stats.dropped += 1

    # --- TCP ------------------------------------------------------------------------------------

    async def _serve_connection(self, stream: trio.SocketStream) -> None:
        if self._connections >= CONNECTIONS_MAX:
            self._stats.dropped += 1
            return
        try:
            client = stream.socket.getpeername()[0]
        except OSError:  # the client has already reset the connection
            return
        self._connections += 1
        with self._supervisor.contain(__name__):
            try:
                await self._read_queries(stream, client)
            except* trio.BrokenResourceError:
                pass
            finally:
                self._connections -= 1

    async def _read_message(self, stream: trio.SocketStream) -> bytes:
        with trio.move_on_at(self._read_until) as read:
            self._reads.add(read)
            try:
                return await receive_message(stream)
            finally:
                self._reads.remove(read)
        raise EOFError

    async def _read_queries(self, stream: trio.SocketStream, client: str) -> None:
        """Send each response when it is ready (RFC 7766), so that a slow lookup does not delay those behind it."""
        sending = trio.Lock()
        unanswered = 0

        def restart_idle_timer() -> None:
            nursery.cancel_scope.deadline = inf if unanswered else trio.current_time() + IDLE_S

        async def respond(query: DnsQuery) -> None:
            nonlocal unanswered
            unanswered += 1
            restart_idle_timer()
            try:
                response = await self._responder.respond(query, is_tcp=True, client=client)
            finally:
                self._pending -= 1
                unanswered -= 1
                restart_idle_timer()
            async with sending:
                await stream.send_all(len(response).to_bytes(2) + response)

        async with trio.open_nursery() as nursery:
            restart_idle_timer()
            with suppress(EOFError):
                while query := parse_query(await self._read_message(stream)):
                    restart_idle_timer()
                    async with sending:  # stops reading from a client that does not read its responses
                        await yield_now()
                    self._pending += 1
                    if self._pending <= PENDING_MAX:
                        nursery.start_soon(respond, query)
                    else:
                        await respond(query)
                self._stats.dropped += 1
