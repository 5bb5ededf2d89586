"""One client's socket: reads headers and bodies, and writes responses.

Responses are appended to a buffer in one step and sent by a single task. Records of different streams therefore never
interleave, and canceling a stream never leaves half a record on the wire.
"""

from contextlib import suppress
from typing import Final

import trio

from shoal.api.facade.client_memory import Account
from shoal.api.serf.framing import FEED_SIZE_MAX, Decoder, Fields, Record, encode_response
from shoal.node.runtime.scheduler import yield_if_busy

BUFFER_SIZE_MAX: Final = 1 << 16
"""Senders wait while this many bytes are unsent. Each sender can exceed it by one response."""
SEND_TIMEOUT_S: Final = 10.0
"""A client that takes longer to accept `BUFFER_SIZE_MAX` bytes is disconnected."""
FIRST_RECORD_DELAY_S: Final = 0.05
"""serfclient fails if it receives a record in the same read as the response that opens the stream."""
LINGER_S: Final = 1.0


class Disconnect(Exception):
    """The connection must be closed. The message is for the log."""


class Connection:
    """Frames a stream in both directions."""

    def __init__(self, stream: trio.abc.HalfCloseableStream, account: Account) -> None:
        self.account = account
        self._stream = stream
        self._decoder = Decoder()
        self._unsent = bytearray()
        self._changed = trio.lowlevel.ParkingLot()
        """Tasks that wait for the buffer to grow or shrink."""

    async def receive(self, size_max: int) -> Fields:
        """Return the next header or body, which may have up to `size_max` bytes.

        Raises:
            EOFError: the client has closed its side.
            MalformedMessage: as `Decoder.pop`.
        """
        self._decoder.value_size_max = size_max
        with self.account.claim_buffer() as incomplete:
            while True:
                await yield_if_busy()
                if (fields := self._decoder.pop()) is not None:
                    return fields
                incomplete.resize(self._decoder.size)
                if not (data := await self._stream.receive_some(FEED_SIZE_MAX)):
                    raise EOFError
                self._decoder.feed(data)

    async def send(self, seq: int, body: Record | None = None, error: str = "") -> None:
        """Queue a response, then wait until the buffer has capacity again."""
        await trio.lowlevel.checkpoint_if_cancelled()  # no record may follow the response to `stop`
        earlier_size = len(self._unsent)
        self._unsent += encode_response(seq, body, error)
        self._changed.unpark_all()
        with self.account.claim_buffer(len(self._unsent) - earlier_size):
            await trio.lowlevel.cancel_shielded_checkpoint()
            while len(self._unsent) >= BUFFER_SIZE_MAX:
                await self._changed.park()
        await yield_if_busy()

    async def begin_stream(self, seq: int, task_status: trio.TaskStatus[None]) -> None:
        """Accept a request for a stream, let the next request be served, and wait until records may follow."""
        await self.send(seq)
        task_status.started()
        await trio.sleep(FIRST_RECORD_DELAY_S)

    async def write_forever(self) -> None:
        """Send the queued responses. Raises `Disconnect` if the client does not read them."""
        while True:
            while not self._unsent:
                await self._changed.park()
            chunk = self._unsent[:BUFFER_SIZE_MAX]
            with trio.move_on_after(SEND_TIMEOUT_S) as timeout:
                await self._stream.send_all(chunk)
            if timeout.cancelled_caught:
                raise Disconnect(f"the client has not read its responses for {SEND_TIMEOUT_S:g} s")
            del self._unsent[: len(chunk)]
            self._changed.unpark_all()

    async def flush(self) -> None:
        """Wait until everything queued has been sent."""
        while self._unsent:
            await self._changed.park()

    async def finish(self) -> None:
        """Flush, then discard further input for a moment. Closing with unread input would reset the connection."""
        await self.flush()
        with trio.move_on_after(LINGER_S), suppress(trio.BrokenResourceError):
            await self._stream.send_eof()
            while await self._stream.receive_some(FEED_SIZE_MAX):
                pass
