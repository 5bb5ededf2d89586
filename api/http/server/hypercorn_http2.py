"""Keeps the streams of an HTTP/2 connection bounded and independent of each other under Hypercorn 0.19.

Hypercorn buffers 32 KiB of each response while the client grants no flow control credit, never resets a stream that the
app abandons, and keeps streams open after the client's input has ended. ASGI exposes neither flow control nor resets,
so these are corrected in a subclass of its protocol.
"""

from contextlib import suppress
from typing import Any, Final

import trio
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from hypercorn.events import Closed, Event, RawData
from hypercorn.protocol.events import Body, StreamClosed
from hypercorn.protocol.events import Event as StreamEvent
from hypercorn.protocol.h2 import H2Protocol

from shoal.node.runtime.scheduler import yield_if_busy

PARSED_SIZE_MAX: Final = 16 << 10
"""Input parsed before other tasks run. A single byte can stand for a whole header, so little input can be much work."""


class Http2Protocol(H2Protocol):
    """One HTTP/2 connection."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._has_input = trio.Event()
        self._is_connected = True

    async def end_input(self) -> None:
        """Close every stream. A client that sends no more cannot grant flow control credit either."""
        await self.handle(Closed())

    async def handle(self, event: Event) -> None:
        """Handle the client's input in parts, or the loss of the connection."""
        if isinstance(event, RawData):
            for start in range(0, len(event.data), PARSED_SIZE_MAX):
                self._has_input.set()
                await yield_if_busy()
                await super().handle(RawData(event.data[start : start + PARSED_SIZE_MAX]))
        elif isinstance(event, Closed):
            self._is_connected = False
            self._has_input.set()
            await super().handle(event)

    async def stream_send(self, event: StreamEvent) -> None:
        """Handle the app's output. Sending data blocks until flow control has let it through."""
        if isinstance(event, Body) and not self._has_input.is_set():
            await self._has_input.wait()  # curl fails if more than 32 KiB directly follow the 101 of an upgrade
        buffer = self.stream_buffers.get(event.stream_id)
        if isinstance(event, StreamClosed) and buffer is not None and not buffer.complete:
            with suppress(ProtocolError):  # the stream or the connection is closed already
                self.connection.reset_stream(event.stream_id, ErrorCodes.CANCEL)
                await self._flush()
            await self._close_stream_buffer(event.stream_id)
        await super().stream_send(event)
        if isinstance(event, Body) and buffer is not None:
            await buffer.drain()

    async def _flush(self) -> None:
        # After a failed write, Hypercorn would send a GOAWAY frame while it still holds the lock for writing. That
        # raises an exception, which cancels every handler on the connection, and could leave a write half done.
        if self._is_connected:
            await super()._flush()
