"""Plain and TLS byte streams for the HTTP server.

The plain transport uses a non-blocking socket directly, because every read and write on a Trio stream costs an extra
loop iteration.
"""

import ssl
from collections.abc import Callable
from contextlib import suppress
from socket import AF_UNIX, IPPROTO_TCP, MSG_PEEK, SHUT_WR, TCP_NODELAY, socket
from typing import Final, Protocol

import trio

from shoal.node.runtime.scheduler import ScheduledStream, yield_if_busy
from shoal.node.runtime.sockets import limit_unsent

RECEIVE_SIZE_MAX: Final = 64 << 10
SEND_S: Final = 600.0
"""A connection is closed if its client reads nothing for this long, which is also the longest wait of a blocking query.

A person may be reading the response in a pager. The memory budget or the connection limit may close it sooner.
"""
HANDSHAKE_S: Final = 5.0
CLOSE_S: Final = 1.0
"""The time allowed for a TLS alert or closing message."""
RECORDS_SIZE_MAX: Final = 256 << 10
"""Bytes encrypted at once. The client has `SEND_S` to read them."""
CIPHERTEXT_SIZE_MAX: Final = 16 << 10
"""Encrypted bytes read at once. OpenSSL keeps a buffer for the largest read until the connection closes."""
TLS_HANDSHAKE_RECORD: Final = b"\x16"
"""The first byte that a TLS client sends. No HTTP request can start with it."""


class Disconnected(Exception):
    """Either side has closed the connection, or the client has stopped reading."""


class Transport(Protocol):
    """A byte stream. Every method that reads or writes raises `Disconnected` once it is closed."""

    async def handshake(self) -> None:
        """Complete the TLS handshake, if there is one."""

    async def receive(self) -> bytes:
        """Return up to `RECEIVE_SIZE_MAX` bytes; empty at the end of input."""

    def has_unread_input(self) -> bool:
        """Return whether bytes are waiting in the socket."""

    def send_now(self, data: bytes) -> int:
        """Send as much as possible without waiting, and return the number of bytes sent."""

    async def send(self, data: memoryview, on_progress: Callable[[], None]) -> None:
        """Send everything, calling `on_progress` as the client reads. Cancellation leaves the stream unusable."""

    async def send_eof(self) -> None:
        """Close the sending half."""

    def abort(self) -> None:
        """Close at once, which wakes waiting tasks."""


def _has_input(connection: socket) -> bool:
    try:
        return bool(connection.recv(1, MSG_PEEK))
    except OSError, ValueError:  # nothing has arrived, or the connection is closed
        return False


class PlainTransport:
    """Unencrypted TCP."""

    def __init__(self, connection: socket, receive_size: int = RECEIVE_SIZE_MAX) -> None:
        connection.setblocking(False)
        self.receive_size = receive_size
        if connection.family != AF_UNIX:
            connection.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)
            limit_unsent(connection)
        self._socket = connection
        self._is_new = True

    async def handshake(self) -> None:
        """Do nothing."""

    async def receive(self) -> bytes:
        """Wait for input. The first request usually arrives with the connection, so try to read it at once."""
        while True:
            try:
                if self._is_new:
                    self._is_new = False
                else:
                    await trio.lowlevel.wait_readable(self._socket)
                await yield_if_busy()
                return self._socket.recv(self.receive_size)
            except BlockingIOError:
                continue
            except (OSError, ValueError, trio.ClosedResourceError, trio.BusyResourceError) as error:
                raise Disconnected from error

    def has_unread_input(self) -> bool:
        """Return whether bytes are waiting in the socket."""
        return _has_input(self._socket)

    def send_now(self, data: bytes) -> int:
        """Send what the system's buffer accepts."""
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0
        except (OSError, ValueError) as error:
            raise Disconnected from error

    async def send(self, data: memoryview, on_progress: Callable[[], None]) -> None:
        """Send in pieces, allowing `SEND_S` for each."""
        while data:
            try:
                with trio.fail_after(SEND_S):
                    await trio.lowlevel.wait_writable(self._socket)
                await yield_if_busy()
                data = data[self._socket.send(data) :]
                on_progress()
            except BlockingIOError:
                continue
            except (OSError, ValueError, trio.TooSlowError, trio.ClosedResourceError, trio.BusyResourceError) as error:
                raise Disconnected from error

    async def send_eof(self) -> None:
        """Send FIN."""
        await trio.lowlevel.checkpoint()
        try:
            self._socket.shutdown(SHUT_WR)
        except (OSError, ValueError) as error:
            raise Disconnected from error

    def abort(self) -> None:
        """Close the socket."""
        if self._socket.fileno() >= 0:
            trio.lowlevel.notify_closing(self._socket)
            self._socket.close()


class _CiphertextStream(ScheduledStream):
    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        return await super().receive_some(min(max_bytes or CIPHERTEXT_SIZE_MAX, CIPHERTEXT_SIZE_MAX))


class TlsTransport:
    """TLS over TCP."""

    def __init__(self, connection: socket, context: ssl.SSLContext) -> None:
        connection.setblocking(False)
        self._raw_socket = connection
        self._socket = trio.socket.from_stdlib_socket(connection)
        below = _CiphertextStream(trio.SocketStream(self._socket))
        limit_unsent(connection)
        self._stream = trio.SSLStream(below, context, server_side=True, https_compatible=True)
        self._plaintext = ScheduledStream(self._stream)

    async def handshake(self) -> None:
        """Complete the handshake within `HANDSHAKE_S`, or tell the client why it failed."""
        try:
            with trio.fail_after(HANDSHAKE_S):
                await self._stream.do_handshake()
        except trio.BrokenResourceError as error:
            await self._send_alert()
            raise Disconnected from error
        except (trio.ClosedResourceError, trio.TooSlowError) as error:
            raise Disconnected from error

    async def _send_alert(self) -> None:
        """Send OpenSSL's alert, then read until the client closes, so that a reset does not destroy the alert.

        Trio has no public way to get the alert. If its private buffer goes away, the client just sees a close.
        """
        with trio.move_on_after(CLOSE_S), suppress(AttributeError, OSError, trio.ClosedResourceError):
            if alert := self._stream._outgoing.read():
                await self._socket.send(alert)
                self._socket.shutdown(SHUT_WR)
                while await self._socket.recv(RECEIVE_SIZE_MAX):
                    pass

    async def receive(self) -> bytes:
        """Return decrypted bytes."""
        try:
            return await self._plaintext.receive_some(RECEIVE_SIZE_MAX)
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError) as error:
            raise Disconnected from error

    def has_unread_input(self) -> bool:
        """Return whether encrypted bytes are waiting in the socket."""
        return _has_input(self._raw_socket)

    def send_now(self, data: bytes) -> int:
        """Send nothing: TLS cannot send without waiting."""
        del data
        return 0

    async def send(self, data: memoryview, on_progress: Callable[[], None]) -> None:
        """Send in pieces, allowing `SEND_S` for each."""
        try:
            for begin in range(0, len(data), RECORDS_SIZE_MAX):
                await yield_if_busy()
                with trio.fail_after(SEND_S):
                    await self._stream.send_all(data[begin : begin + RECORDS_SIZE_MAX])
                on_progress()
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError, trio.TooSlowError) as error:
            raise Disconnected from error

    async def send_eof(self) -> None:
        """Send TLS's closing message, then FIN."""
        with trio.move_on_after(CLOSE_S, shield=True):
            try:
                await self._stream.aclose()
            except (trio.BrokenResourceError, trio.BusyResourceError, trio.ClosedResourceError) as error:
                raise Disconnected from error

    def abort(self) -> None:
        """Close the underlying socket."""
        self._socket.close()


class DetectingTransport:
    """Plain TCP or TLS, whichever the client's first byte shows.

    The choice is made in the first `receive` instead of in `handshake`, so a client that connects ahead of its first
    request has the same timeout as on a plain listener.
    """

    def __init__(self, connection: socket, context: ssl.SSLContext, plain: Transport) -> None:
        self._socket = connection
        self._context = context
        self._chosen = plain
        self._has_chosen = False

    async def handshake(self) -> None:
        """Do nothing."""

    async def receive(self) -> bytes:
        """Return bytes of HTTP, after the TLS handshake if the client starts one."""
        if not self._has_chosen:
            await self.choose()
        return await self._chosen.receive()

    async def choose(self) -> None:
        """Wait for the client's first byte, and complete the handshake of the transport that it selects."""
        is_tls = await self._peek() == TLS_HANDSHAKE_RECORD
        self._has_chosen = True
        if is_tls:
            try:
                self._chosen = TlsTransport(self._socket, self._context)
            except OSError as error:  # the client has disconnected already
                raise Disconnected from error
        await self._chosen.handshake()

    async def _peek(self) -> bytes:
        try:
            while True:
                with suppress(BlockingIOError):
                    return self._socket.recv(1, MSG_PEEK)
                await trio.lowlevel.wait_readable(self._socket)
        except (OSError, ValueError, trio.ClosedResourceError) as error:
            raise Disconnected from error

    def has_unread_input(self) -> bool:
        """Return whether bytes are waiting in the socket."""
        return self._chosen.has_unread_input()

    def send_now(self, data: bytes) -> int:
        """Send what the chosen transport can send without waiting."""
        return self._chosen.send_now(data)

    async def send(self, data: memoryview, on_progress: Callable[[], None]) -> None:
        """Send through the chosen transport."""
        await self._chosen.send(data, on_progress)

    async def send_eof(self) -> None:
        """Close the sending half."""
        await self._chosen.send_eof()

    def abort(self) -> None:
        """Close the socket."""
        self._chosen.abort()
