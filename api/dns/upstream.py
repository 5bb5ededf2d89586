"""Sends one query to one recursor, and accepts only a reply from its address with the same ID and question."""

import socket
from collections.abc import Sequence
from contextlib import suppress
from math import inf
from secrets import token_bytes
from typing import Final

import msgspec
import trio

from shoal.api.dns.failures import FAILING_MAX_S, FailureCache
from shoal.api.dns.query import HEADER, QR, DnsQuery, receive_message
from shoal.api.dns.response import TCP_SIZE_MAX, is_answer
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.runtime.sockets import family_of, socket_address
from shoal.protocol.address import Address

PORTS_MAX: Final = 64
"""UDP sockets that take new queries. Beyond this, only a recursor that has none gets another."""
STREAMS_MAX: Final = 128
"""TCP connections. The recursors share them equally, so that a silent one cannot starve the rest."""
LATE_MAX: Final = 4
"""Attempts per recursor that go on listening after their lookup is over. One reply shows that it is back."""
IGNORED_NAMES_MAX: Final = 3
"""A recursor that ignores this many names in a row is down. Fewer may be in a dead domain."""
RESEND_S: Final = 1.0
"""A stub's retries wait for the lookup in flight, so the lookup retransmits as often as the most impatient stub."""
NETWORK_ERRORS: Final = (OSError, EOFError, trio.BrokenResourceError)
"""A recursor is unreachable, or has broken off an exchange."""


class Attempt(msgspec.Struct, eq=False):
    """The part of a lookup that concerns one recursor."""

    query: DnsQuery
    recursor: Recursor
    scope: trio.CancelScope
    reply: bytes = b""


class Recursor:
    """One server's sockets, and what is known about its health."""

    def __init__(self, address: Address, ports: list[_Port], streams_max: int) -> None:
        self.address = address
        self._ignored: dict[bytes, float] = {}
        """When each of the first names since its last reply or network error was first sent."""
        self.failures = FailureCache()
        self._ports = ports
        """The ports of all recursors."""
        self._streams = trio.Semaphore(streams_max)
        self._in_flight: set[Attempt] = set()
        self._late: set[Attempt] = set()

    @property
    def silent_since(self) -> float:
        """When the first query since its last reply or network error was sent."""
        return min(self._ignored.values(), default=inf)

    def ignores_since(self, name: bytes) -> float:
        """Return since when it has ignored this name, or so many that it is down."""
        is_down = len(self._ignored) == IGNORED_NAMES_MAX
        return self._ignored.get(name, max(self._ignored.values()) if is_down else inf)

    async def exchange(self, attempt: Attempt, is_tcp: bool) -> bytes:
        """Send the query, and wait for its reply without a time limit. Raises one of `NETWORK_ERRORS`."""
        if len(self._ignored) < IGNORED_NAMES_MAX:
            self._ignored.setdefault(attempt.query.name, trio.current_time())
        self._in_flight.add(attempt)
        try:
            reply = await (self._exchange_over_tcp(attempt) if is_tcp else self._exchange_over_udp(attempt))
        except NETWORK_ERRORS:
            self._ignored.clear()
            raise
        finally:
            self._in_flight.remove(attempt)
            self._late.discard(attempt)
        if is_answer(reply) and trio.current_time() - self.silent_since >= FAILING_MAX_S:
            self.failures.clear()  # it was down, which explains them
        self._ignored.clear()
        return reply

    def abandon(self, attempt: Attempt) -> None:
        """End an attempt whose lookup is over, or let it listen for a late reply. It sends nothing more."""
        if attempt in self._in_flight and len(self._late) < LATE_MAX:
            self._late.add(attempt)
        else:
            attempt.scope.cancel()

    async def _exchange_over_udp(self, attempt: Attempt) -> bytes:
        """A retransmission has the same port and ID, so a forger never has more than one pair to aim for."""
        port = self._choose_port()
        request = _Request(attempt)
        id = port.add(request)
        try:
            while not request.reply:
                if attempt not in self._late:
                    port.send(id)
                with trio.move_on_after(RESEND_S) as request.wait:
                    await port.read_until_answered(request)
                if request.error:
                    raise request.error
            return request.reply
        finally:
            del port.requests[id]
            if not port.requests:
                port.socket.close()
                if port in self._ports:
                    self._ports.remove(port)

    def _choose_port(self) -> _Port:
        """A port serves as many queries as there are open ports: one at low load, and up to 64 for 2,048 in flight."""
        port = next((one for one in reversed(self._ports) if one.server is self.address), None)
        if port is not None and not self._is_in_use(port):
            # It has been open for long, only to wait for late replies, so a forger may have found it.
            self._ports.remove(port)
            port = None
        count = len(self._ports)
        if port is None or (count <= port.use_count and count < PORTS_MAX):
            port = _Port(self.address)
            self._ports.append(port)
        return port

    def _is_in_use(self, port: _Port) -> bool:
        return any(request.attempt not in self._late for request in port.requests.values())

    async def _exchange_over_tcp(self, attempt: Attempt) -> bytes:
        """A connection can hang while the server works, so a silent one is joined by a second."""
        outcome: bytes | Exception = b""

        async def resend() -> None:
            nonlocal outcome
            await trio.sleep(RESEND_S)
            if attempt not in self._late:
                with suppress(*NETWORK_ERRORS):
                    outcome = await self._connect_and_ask(attempt.query)
                    nursery.cancel_scope.cancel()

        async with trio.open_nursery() as nursery:
            nursery.start_soon(resend)
            try:
                outcome = await self._connect_and_ask(attempt.query)
            except NETWORK_ERRORS as error:
                outcome = outcome or error
            nursery.cancel_scope.cancel()
        if isinstance(outcome, Exception):
            raise outcome
        return outcome

    async def _connect_and_ask(self, query: DnsQuery) -> bytes:
        async with self._streams:
            with trio.socket.socket(family_of(self.address.host)) as connection:
                await connection.connect(socket_address(self.address))
                stream = trio.SocketStream(connection)
                await stream.send_all(len(query.packet).to_bytes(2) + query.packet)
                message = await receive_message(stream)
        if message[:2] == query.packet[:2] and (reply := _match_reply(query, message)):
            return reply
        raise ConnectionError("its reply does not match the query")


def create_recursors(addresses: Sequence[Address]) -> list[Recursor]:
    """Return recursors that share the limits on sockets."""
    ports: list[_Port] = []
    return [Recursor(address, ports, STREAMS_MAX // len(addresses)) for address in addresses]


class _Request(msgspec.Struct):
    """A query in flight over UDP."""

    attempt: Attempt
    wait: trio.CancelScope = msgspec.field(default_factory=trio.CancelScope)
    """Canceled when another task has read the reply or the error."""
    reply: bytes = b""
    error: OSError | None = None


class _Port:
    """A connected UDP socket on a random port. The tasks that wait on it take turns to read for all of them."""

    def __init__(self, server: Address) -> None:
        self.server = server
        self.requests: dict[bytes, _Request] = {}
        self.use_count = 0
        self.socket = socket.socket(family_of(server.host), socket.SOCK_DGRAM)
        self._reading = trio.Lock()
        try:
            self.socket.setblocking(False)
            self.socket.connect(socket_address(server))
        except OSError:
            self.socket.close()
            raise

    def add(self, request: _Request) -> bytes:
        """Return the request's random ID."""
        while (id := token_bytes(2)) in self.requests:
            pass
        self.requests[id] = request
        self.use_count += 1
        return id

    def send(self, id: bytes) -> None:
        """Send a request's query under its ID."""
        try:
            self.socket.send(id + self.requests[id].attempt.query.packet[2:])
        except ConnectionRefusedError as error:
            self._fail_all(error)
            raise

    async def read_until_answered(self, request: _Request) -> None:
        """Wait for a request's reply, and hand other requests theirs."""
        try:
            self._reading.acquire_nowait()  # saves an iteration of the event loop
        except trio.WouldBlock:
            await self._reading.acquire()
        try:
            while not request.reply:
                await trio.lowlevel.wait_readable(self.socket)
                await yield_if_busy()
                self._read_replies(request)
        except ConnectionRefusedError as error:
            self._fail_all(error)
        finally:
            self._reading.release()

    def _read_replies(self, reader: _Request) -> None:
        for _ in self.requests:
            try:
                message = self.socket.recv(TCP_SIZE_MAX)
            except BlockingIOError:
                return
            owner = self.requests.get(message[:2])
            if owner and (reply := _match_reply(owner.attempt.query, message)):
                owner.reply = reply
                if owner is not reader:
                    owner.wait.cancel()

    def _fail_all(self, error: OSError) -> None:
        """The kernel reports a closed port only once, but it concerns every query that has no reply yet."""
        for request in self.requests.values():
            if not request.reply:
                request.error = OSError(*error.args)
                request.wait.cancel()


def _match_reply(query: DnsQuery, message: bytes) -> bytes:
    """Return a reply if it repeats the question, or else nothing. An error may have no question, and is given one."""
    if len(message) < HEADER.size or not message[2] & QR >> 8:
        return b""
    question = message[HEADER.size : HEADER.size + len(query.question)]
    is_same_question = question[:-4].lower() == query.name and question[-4:] == query.question[-4:]
    if message[4:6] == b"\0\1" and is_same_question:
        return message
    if message[4:6] == b"\0\0" and not is_answer(message):
        return HEADER.pack(0, int.from_bytes(message[2:4]), 1, 0, 0, 0) + query.question
    return b""
