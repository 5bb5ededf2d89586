"""Bytes from and to one client, in clear or through TLS.

The clear one is a plain socket that does not block, used when the system reports that it is ready: through Trio's own
stream each read and each write costs a further turn of the loop.
"""

import ssl
from collections.abc import Callable
from contextlib import suppress
from socket import IPPROTO_TCP, SHUT_WR, TCP_NODELAY, socket
from typing import Final, Protocol

import trio

from shoal.scheduler import ScheduledStream, yield_if_busy

RECEIVE_SIZE_MAX: Final = 64 << 10
SEND_S: Final = 20.0
"""Seconds without a byte read by the client, after which an answer is abandoned and the connection closed."""
HANDSHAKE_S: Final = 5.0
"""For TLS."""
CLOSE_S: Final = 1.0
"""TLS ends with a message that need not be waited for."""
RECORDS_SIZE_MAX: Final = 256 << 10
"""Passed to TLS at once: the client has SEND_S to read that much."""


class Gone(Exception):
    """The connection is closed, by either side, or an answer was not read."""


class Transport(Protocol):
    """The bytes below HTTP. All methods but `abort` raise Gone once the connection is closed."""

    async def begin(self) -> None:
        """Do what precedes the first byte of HTTP."""
        ...

    async def receive(self) -> bytes:
        """Return received bytes, at most RECEIVE_SIZE_MAX; empty: the client sends no more."""
        ...

    def send_now(self, data: bytes) -> int:
        """Send what the system accepts without waiting; return how many bytes that was."""
        ...

    async def send(self, data: memoryview, note_progress: Callable[[], None]) -> None:
        """Send all of it. Cancelled, or abandoned after SEND_S, part of it is sent: the connection is unusable then.

        `note_progress` is called whenever the client has read some.
        """
        ...

    async def send_end(self) -> None:
        """End the sending half."""
        ...

    def abort(self) -> None:
        """Close at once; a task that waits here gets Gone."""
        ...


class PlainTransport:
    """TCP in clear."""

    def __init__(self, connection: socket) -> None:
        connection.setblocking(False)
        connection.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)
        self._socket = connection
        self._is_new = True

    async def begin(self) -> None:
        """Do nothing."""

    async def receive(self) -> bytes:
        """Wait until there is something, but not the first time: a client sends its first request at once."""
        while True:
            try:
                if self._is_new:
                    self._is_new = False
                else:
                    await trio.lowlevel.wait_readable(self._socket)
                await yield_if_busy()
                return self._socket.recv(RECEIVE_SIZE_MAX)
            except BlockingIOError:
                continue
            except (OSError, ValueError, trio.ClosedResourceError, trio.BusyResourceError) as error:
                raise Gone from error

    def send_now(self, data: bytes) -> int:
        """Send what the system's buffer accepts."""
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0
        except (OSError, ValueError) as error:
            raise Gone from error

    async def send(self, data: memoryview, note_progress: Callable[[], None]) -> None:
        """Send piece by piece; each piece has SEND_S."""
        while data:
            try:
                with trio.fail_after(SEND_S):
                    await trio.lowlevel.wait_writable(self._socket)
                await yield_if_busy()
                data = data[self._socket.send(data) :]
                note_progress()
            except BlockingIOError:
                continue
            except (OSError, ValueError, trio.TooSlowError, trio.ClosedResourceError, trio.BusyResourceError) as error:
                raise Gone from error

    async def send_end(self) -> None:
        """Send FIN."""
        await trio.lowlevel.checkpoint()
        try:
            self._socket.shutdown(SHUT_WR)
        except (OSError, ValueError) as error:
            raise Gone from error

    def abort(self) -> None:
        """Close the socket."""
        if self._socket.fileno() >= 0:
            trio.lowlevel.notify_closing(self._socket)
            self._socket.close()


class TlsTransport:
    """TLS over TCP."""

    def __init__(self, connection: socket, context: ssl.SSLContext) -> None:
        connection.setblocking(False)
        self._socket = trio.socket.from_stdlib_socket(connection)
        below = ScheduledStream(trio.SocketStream(self._socket))
        self._stream = trio.SSLStream(below, context, server_side=True, https_compatible=True)
        self._plaintext = ScheduledStream(self._stream)

    async def begin(self) -> None:
        """Do the handshake, within HANDSHAKE_S; a client that is refused gets the reason."""
        try:
            with trio.fail_after(HANDSHAKE_S):
                await self._stream.do_handshake()
        except trio.BrokenResourceError as error:
            await self._send_alert()
            raise Gone from error
        except (trio.ClosedResourceError, trio.TooSlowError) as error:
            raise Gone from error

    async def _send_alert(self) -> None:
        """Send the alert that OpenSSL made, which Trio keeps, and read until the client closes: it may send already.

        A connection that is closed with bytes unread is reset, and the client would not see why.
        """
        with trio.move_on_after(CLOSE_S), suppress(OSError, trio.ClosedResourceError):
            if alert := self._stream._outgoing.read():
                await self._socket.send(alert)
                self._socket.shutdown(SHUT_WR)
                while await self._socket.recv(RECEIVE_SIZE_MAX):
                    pass

    async def receive(self) -> bytes:
        """Return the content of the next records."""
        try:
            return await self._plaintext.receive_some(RECEIVE_SIZE_MAX)
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError) as error:
            raise Gone from error

    def send_now(self, data: bytes) -> int:
        """Send nothing: TLS cannot send without waiting."""
        del data
        return 0

    async def send(self, data: memoryview, note_progress: Callable[[], None]) -> None:
        """Send piece by piece; each piece has SEND_S."""
        try:
            for begin in range(0, len(data), RECORDS_SIZE_MAX):
                await yield_if_busy()
                with trio.fail_after(SEND_S):
                    await self._stream.send_all(data[begin : begin + RECORDS_SIZE_MAX])
                note_progress()
        except (trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError, trio.TooSlowError) as error:
            raise Gone from error

    async def send_end(self) -> None:
        """Send TLS's closing message, then FIN."""
        with trio.move_on_after(CLOSE_S, shield=True):
            try:
                await self._stream.aclose()
            except (trio.BrokenResourceError, trio.BusyResourceError, trio.ClosedResourceError) as error:
                raise Gone from error

    def abort(self) -> None:
        """Close the socket under it."""
        self._socket.close()
