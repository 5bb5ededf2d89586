"""Keeps the streams of an HTTP/2 connection bounded and independent of each other under Hypercorn 0.18.

Hypercorn keeps accepting a response's data while the client grants no flow control credit, closes the connection if
data arrives for a request that already has its response, and never resets a stream that the app abandons. ASGI exposes
neither flow control nor resets, so these are corrected in a subclass of its protocol. pyproject.toml therefore allows
only the Hypercorn versions that are tested.
"""

from contextlib import suppress
from typing import Any, Final

import hypercorn.protocol
import trio
from h2.errors import ErrorCodes
from h2.exceptions import ProtocolError
from hypercorn.events import Event, RawData
from hypercorn.protocol.events import Body, StreamClosed
from hypercorn.protocol.events import Event as StreamEvent
from hypercorn.protocol.h2 import H2Protocol

from shoal.node.runtime.scheduler import yield_if_busy

PARSED_SIZE_MAX: Final = 16 << 10
"""Input parsed before other tasks run. A single byte can stand for a whole header, so little input can be much work."""


def isolate_streams() -> None:
    """Apply the corrections to every Hypercorn server in this process."""
    hypercorn.protocol.H2Protocol = _Protocol  # type: ignore[attr-defined, assignment]


def _split(event: Event) -> list[Event]:
    if not isinstance(event, RawData) or len(event.data) <= PARSED_SIZE_MAX:
        return [event]
    starts = range(0, len(event.data), PARSED_SIZE_MAX)
    return [RawData(event.data[start : start + PARSED_SIZE_MAX]) for start in starts]


class _FinishedStream:
    async def handle(self, event: StreamEvent) -> None:
        """Discard the rest of the request's body."""


class _Streams(dict[int, Any]):
    def __missing__(self, stream_id: int) -> _FinishedStream:
        return _FinishedStream()


class _Protocol(H2Protocol):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.streams = _Streams()
        self._has_input = trio.Event()

    async def handle(self, event: Event) -> None:
        """Handle the client's input, then release the senders of streams that it has closed."""
        self._has_input.set()
        for part in _split(event):
            await yield_if_busy()
            await super().handle(part)
        for stream_id in self.stream_buffers.keys() - self.streams.keys():
            await self._discard_output(stream_id)

    async def stream_send(self, event: StreamEvent) -> None:
        """Handle the app's output. Sending data blocks until flow control has let it through."""
        if isinstance(event, Body) and not self._has_input.is_set():
            await self._has_input.wait()  # curl fails if more than 32 KiB directly follow the 101 of an upgrade
        buffer = self.stream_buffers.get(event.stream_id)
        if isinstance(event, StreamClosed) and buffer is not None and not buffer.complete:
            with suppress(ProtocolError):  # the stream or the connection is closed already
                self.connection.reset_stream(event.stream_id, ErrorCodes.CANCEL)
                await self.send(RawData(self.connection.data_to_send()))
            await self._discard_output(event.stream_id)
        await super().stream_send(event)
        if isinstance(event, Body) and buffer is not None:
            await buffer.drain()

    async def _discard_output(self, stream_id: int) -> None:
        """Empty a stream's buffer, and wake Hypercorn's sending task to remove it."""
        if (buffer := self.stream_buffers.get(stream_id)) is not None:
            self.priority.unblock(stream_id)
            await buffer.close()
            await self.has_data.set()
