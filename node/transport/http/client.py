"""A minimal HTTP/1.1 client: one request per connection, with bounded work for any response.

`response_head` parses the status line and headers, because h11 is stricter than Go. h11 decodes the body.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

import trio

from shoal.node.runtime.http_parser import h11
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.transport.http.response_head import HEAD_SIZE_MAX, HttpError, ResponseHead
from shoal.node.transport.http.throttle import (
    PAGE_READ_SIZE,
    READ_COST,
    READ_SIZE,
    RECEIVED_MAX,
    PageThrottle,
    ReadThrottle,
)
from shoal.protocol.catalog.text import quote
from shoal.protocol.url_mask import mask_url_strictly

HEAD_READ_SIZE = 64 << 10
"""At the throttled rate, the largest head takes about three seconds to read."""
HEAD_SLICE_SIZE = 4 << 10
"""Bytes parsed without yielding to other tasks: up to 2,000 lines."""
INFORMATIONAL_MAX = 5
"""1xx responses before the final one, as in Go."""

_TOKEN = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+")
_CONTROL = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")


def encode_request(method: str, target: str, headers: Sequence[tuple[str, str]], body: bytes = b"") -> bytes:
    """Return the bytes of a request. Unlike h11, this allows spaces and UTF-8 in the target, as Go does in a query.

    Raises:
        HttpError: the method, the target or a header is invalid.
    """
    if not _TOKEN.fullmatch(method) or _CONTROL.search(target):
        raise HttpError.quoting("invalid request line", quote(f"{method} {mask_url_strictly(target)}"))
    lines = [f"{method} {target} HTTP/1.1"]
    for name, value in headers:
        if not _TOKEN.fullmatch(name) or _CONTROL.search(value):
            raise HttpError.quoting("invalid header", quote(name))
        lines.append(f"{name}: {value.strip()}")
    if body or method in ("POST", "PUT"):  # servers expect a length with these methods
        lines.append(f"Content-Length: {len(body)}")
    return "\r\n".join((*lines, "", "")).encode() + body


class _TooLarge(Exception):
    """A body exceeds the caller's limit."""


class HttpClient:
    """Sends one request over a stream, which the caller closes."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._throttle = ReadThrottle()
        self._buffer = b""
        self._framing: bytes | None = None
        """The header that delimits the response body; None if there is no body."""

    async def request(self, request: bytes, head_size_max: int = HEAD_SIZE_MAX) -> ResponseHead:
        """Send an encoded request and return the head of the final response.

        Raises:
            HttpError: the response is not valid HTTP.
            trio.BrokenResourceError: the connection broke.
        """
        await self._stream.send_all(request)
        for _ in range(INFORMATIONAL_MAX + 1):
            head = ResponseHead(head_size_max)
            while not head.is_complete:
                data = self._buffer or await self._receive(HEAD_READ_SIZE)
                await yield_if_busy()
                self._buffer = head.feed(data[:HEAD_SLICE_SIZE]) + data[HEAD_SLICE_SIZE:]
            if not 100 <= head.status < 200 or head.status == 101:
                framing = head.framing()
                self._framing = None if request.startswith(b"HEAD ") or head.status in (101, 204, 304) else framing
                return head
        raise HttpError("too many 1xx responses")

    async def read_body(self, on_data: Callable[[bytes], None], size_max: float = RECEIVED_MAX) -> bool:
        """Pass the body to `on_data` until it ends, breaks off or exceeds `size_max` bytes. Return whether it ended."""
        size = len(self._buffer)

        async def receive() -> bytes:
            nonlocal size
            data = await self._receive(READ_SIZE)
            size += len(data)
            if size > size_max:
                raise _TooLarge
            return data

        return await self._decode_body(on_data, receive, yield_if_busy)

    async def read_page(self, on_data: Callable[[bytes], None]) -> None:
        """Pass a body of any size to `on_data` until it ends or breaks off. The caller must set a timeout.

        If a connection is closed with unread data, the server sees a reset, and many servers log that as an error.
        """
        throttle = PageThrottle()

        async def receive() -> bytes:
            data = await self._stream.receive_some(PAGE_READ_SIZE)
            await throttle.charge(READ_COST)
            return bytes(data)

        async def pace() -> None:
            await throttle.charge(1)
            await yield_if_busy()

        await self._decode_body(on_data, receive, pace)

    async def _decode_body(
        self,
        on_data: Callable[[bytes], None],
        receive: Callable[[], Awaitable[bytes]],
        pace: Callable[[], Awaitable[None]],
    ) -> bool:
        """Decode the bytes that `receive` returns, call `pace` before each step, and return whether the body ended."""
        if self._framing is None:
            return True
        parser = h11.Connection(h11.CLIENT)
        parser.send(h11.Request(method="GET", target="/", headers=[("Host", "-")]))
        parser.receive_data(b"HTTP/1.1 200 OK\r\n%b\r\n%b" % (self._framing, self._buffer))
        with suppress(h11.RemoteProtocolError, trio.BrokenResourceError, _TooLarge):
            while True:
                await pace()  # one read may contain thousands of chunks, and 128 checks may read at once
                event = parser.next_event()
                if event is h11.NEED_DATA:
                    parser.receive_data(await receive())
                elif isinstance(event, h11.Data):
                    on_data(bytes(event.data))
                elif not isinstance(event, h11.Response):
                    return True
        return False

    async def _receive(self, size: int) -> bytes:
        data = await self._stream.receive_some(size)
        await self._throttle.wait()
        return bytes(data)
