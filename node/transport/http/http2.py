"""A minimal HTTP/2 client: one request per connection, with bounded work for any response."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.transport.http.response_head import HttpError, Unprocessed
from shoal.node.transport.http.throttle import (
    PAGE_READ_SIZE,
    READ_COST,
    READ_SIZE,
    RECEIVED_MAX,
    PageThrottle,
    ReadThrottle,
)

EVENTS_MAX: Final = 256
"""HTTP/2 events per request, apart from those that carry a body. A normal response has about eight."""
WINDOW_INCREASE: Final = 4 << 20
"""With the default window of 64 KiB, a large page would take a round trip for each 64 KiB."""

STREAM_ID: Final = 1
"""A client's first stream."""
FRAME_HEAD_SIZE: Final = 9
"""The payload size (3 bytes), type, flags and stream ID (4 bytes) of a frame."""
GOAWAY: Final = 7
"""A frame type. The payload starts with the ID of the last stream that the server will process."""


class Http2Client:
    """Sends one request over a stream, which the caller closes. Errors never quote the request or the response."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream
        self._connection = h2.connection.H2Connection(h2.config.H2Configuration(validate_inbound_headers=False))
        self._connection.decoder.max_header_list_size = RECEIVED_MAX
        self.fields: list[tuple[bytes, bytes]] = []
        """The headers of the final response, including `:status`, and then its trailers."""
        self._has_head = False
        self._is_complete = False
        self._unsent = memoryview(b"")
        """The rest of the request's body, which waits for the server's flow control."""
        self._unparsed = bytearray()
        self._on_data: Callable[[bytes], None] = lambda _data: None
        self._event_count = 0
        self._received_size = 0
        self._throttle = ReadThrottle()
        self._page_throttle: PageThrottle | None = None
        """Replaces the other throttle and the size limit while a page is read."""

    async def request(
        self, method: str, scheme: str, authority: str, target: str, headers: Sequence[tuple[str, str]], body: bytes
    ) -> None:
        """Send a request, and wait for the headers of the final response.

        Raises:
            Unprocessed: the server turned the request away.
            HttpError: the request or the response is not valid HTTP/2, or the connection broke.
        """
        pseudo_headers = ((":method", method), (":scheme", scheme), (":path", target), (":authority", authority))
        # h2 drops the other headers that HTTP/2 forbids (RFC 9113, section 8.2.2).
        allowed = [(name, value) for name, value in headers if name.lower() != "te" or value.lower() == "trailers"]
        self._connection.initiate_connection()
        try:
            self._connection.send_headers(STREAM_ID, [*pseudo_headers, *allowed], end_stream=not body)
        except h2.exceptions.ProtocolError:
            raise HttpError("the request is not valid in HTTP/2") from None
        for stream_id in (None, STREAM_ID):
            self._connection.increment_flow_control_window(WINDOW_INCREASE, stream_id)
        self._unsent = memoryview(body)
        while not self._has_head:
            await self._advance()

    async def read_to_end(self, on_data: Callable[[bytes], None]) -> None:
        """Pass the body to `on_data`. Raises HttpError if the response breaks off or exceeds `RECEIVED_MAX` bytes."""
        self._on_data = on_data
        while not self._is_complete:
            await self._advance()

    async def read_body(self, on_data: Callable[[bytes], None]) -> None:
        """Pass the body to `on_data` until it ends, breaks off or exceeds `RECEIVED_MAX` bytes."""
        with suppress(HttpError):
            await self.read_to_end(on_data)

    async def read_page(self, on_data: Callable[[bytes], None]) -> None:
        """Pass a body of any size to `on_data` until it ends or breaks off. The caller must set a timeout."""
        self._page_throttle = PageThrottle()
        await self.read_body(on_data)

    async def _advance(self) -> None:
        """Handle the next frame. Only one, because after many settings a 9-byte frame can cost h2 a millisecond."""
        try:
            while (frame := self._pop_frame()) is None:
                await self._send()
                await self._receive()
            if self._page_throttle is not None:
                await self._page_throttle.charge(1)
            await yield_if_busy()
            if frame[3] == GOAWAY:
                self._handle_goaway(frame[FRAME_HEAD_SIZE:])
                return
            for event in self._connection.receive_data(frame):
                self._handle_event(event)
        except h2.exceptions.ProtocolError, trio.BrokenResourceError:
            raise HttpError("connection closed") from None

    async def _send(self) -> None:
        """Send what h2 has queued, and as much of the body as the server allows."""
        connection = self._connection
        while self._unsent and (window := connection.local_flow_control_window(STREAM_ID)) > 0:
            size = min(window, connection.max_outbound_frame_size)
            connection.send_data(STREAM_ID, bytes(self._unsent[:size]), end_stream=size >= len(self._unsent))
            self._unsent = self._unsent[size:]
        with suppress(trio.BrokenResourceError):  # the server may have responded and closed already
            await self._stream.send_all(connection.data_to_send())

    async def _receive(self) -> None:
        if self._page_throttle is not None:
            data = await self._stream.receive_some(PAGE_READ_SIZE)
            await self._page_throttle.charge(READ_COST)
        else:
            data = await self._stream.receive_some(READ_SIZE)
            await self._throttle.wait()
            self._received_size += len(data)
        if not data:
            raise HttpError("transport is closing")
        if self._received_size > RECEIVED_MAX:
            raise HttpError("the response is too long")
        self._unparsed += data

    def _pop_frame(self) -> bytes | None:
        """Return the next frame, if all of it has arrived."""
        if len(self._unparsed) < FRAME_HEAD_SIZE:
            return None
        size = int.from_bytes(self._unparsed[:3], "big")
        if size > self._connection.max_inbound_frame_size:
            raise HttpError("connection closed")
        if len(self._unparsed) < FRAME_HEAD_SIZE + size:
            return None
        frame = bytes(self._unparsed[: FRAME_HEAD_SIZE + size])
        del self._unparsed[: len(frame)]
        return frame

    def _handle_goaway(self, payload: bytes) -> None:
        """Keep waiting if the server will still finish this request (RFC 9113, section 6.8).

        h2 never sees the frame: it would treat the connection as closed, and reject the rest of the response.
        """
        if int.from_bytes(payload[:4], "big") & 0x7FFF_FFFF < STREAM_ID:
            raise Unprocessed("the connection is draining")

    def _handle_event(self, event: h2.events.Event) -> None:
        is_page_data = self._page_throttle is not None and isinstance(event, h2.events.DataReceived)
        allows_upload = bool(self._unsent) and isinstance(event, h2.events.WindowUpdated)
        if not is_page_data and not allows_upload:
            self._event_count += 1
        if self._event_count > EVENTS_MAX:
            raise HttpError("the response is too long")
        if getattr(event, "stream_id", STREAM_ID) != STREAM_ID:  # a pushed stream or the connection itself
            return
        match event:
            case h2.events.ResponseReceived(headers=headers) | h2.events.TrailersReceived(headers=headers):
                self.fields += [(bytes(name), bytes(value)) for name, value in headers]
                self._has_head = True
            case h2.events.DataReceived(data=data, flow_controlled_length=size):
                self._on_data(data)
                self._connection.acknowledge_received_data(size, STREAM_ID)
            case h2.events.StreamReset(error_code=h2.errors.ErrorCodes.REFUSED_STREAM):
                raise Unprocessed("stream terminated by RST_STREAM with error code: REFUSED_STREAM")
            case h2.events.StreamReset():
                raise HttpError("transport is closing")
            case h2.events.StreamEnded():
                self._is_complete = True
