"""Lets a TLS listener serve `GET /livez` and `GET /readyz` over plain HTTP.

A kubelet's probes have their scheme in the manifest, which cannot know whether a cluster has a certificate. So a TLS
listener accepts these two requests in cleartext too. Nothing else may be served that way, or a client with the wrong
scheme would keep working while it exposes its token.

The HTTP server therefore never reads from such a connection. It gets one request that this module writes, without the
client's token, body or further requests. That holds for Hypercorn as well as for Shoal's own server.
"""

import re
from socket import socket
from ssl import SSLContext
from typing import Final

import trio

from shoal.api.http.server.transport import HANDSHAKE_S, DetectingTransport, Disconnected, PlainTransport

HEAD_SIZE_MAX: Final = 4 << 10
"""A kubelet's probe has about 120 bytes, and a tracing proxy may add a few headers."""

_END_OF_HEAD: Final = re.compile(rb"\n\r?\n")
_REQUEST_LINE: Final = re.compile(rb"GET /(?:livez|readyz) HTTP/1\.[01]")
_ADDED_HEADERS: Final = (b"Forwarded: for=unknown", b"Connection: close")
"""The original headers may have shown a proxy or a browser, so the request must not count as a local program's."""


class TlsOrProbeTransport(DetectingTransport):
    """TLS, or one plain probe. Either must arrive within the time of a handshake."""

    def __init__(self, connection: socket, context: SSLContext) -> None:
        super().__init__(connection, context, _ProbeTransport(connection))

    async def handshake(self) -> None:
        """Complete the TLS handshake, or read the probe."""
        try:
            with trio.fail_after(HANDSHAKE_S):
                await self.choose()
        except trio.TooSlowError as error:
            raise Disconnected from error


class _ProbeTransport(PlainTransport):
    """Plain TCP, from which only a probe can be received."""

    def __init__(self, connection: socket) -> None:
        super().__init__(connection, HEAD_SIZE_MAX)
        self._request = b""

    async def handshake(self) -> None:
        """Read the head of the first request, and disconnect unless it is a probe."""
        received = b""
        while not (end := _END_OF_HEAD.search(received, endpos=HEAD_SIZE_MAX)):
            data = await super().receive()
            received += data
            if not data or not received.startswith(b"G") or len(received) > HEAD_SIZE_MAX:
                raise Disconnected
        request_line, *headers = received[: end.end()].splitlines()
        if not _REQUEST_LINE.fullmatch(request_line):
            raise Disconnected
        hosts = [header for header in headers if header.lower().startswith(b"host:")]  # checked against DNS rebinding
        self._request = b"\r\n".join((request_line, *hosts, *_ADDED_HEADERS, b"\r\n"))

    async def receive(self) -> bytes:
        """Return the probe. After that, discard the input until it ends."""
        request, self._request = self._request, b""
        while not request and await super().receive():
            pass
        return request
