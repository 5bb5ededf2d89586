"""One end of a link, and the difference between closing it and exiting.

When a process exits, its kernel closes the link. That is the only sign that stands for a refused connection, which lets
the failure detector tell a crash from a silent host. A member that gives up a link while it keeps running therefore
sends a close frame first. A reset is no sign of an exit, because a router that has lost its mapping sends one too.
"""

import socket
from collections.abc import Callable
from contextlib import suppress

import trio

from shoal.protocol.error import MalformedMessage
from shoal.protocol.security.channel import Channel
from shoal.protocol.wire.link import LinkMessage, decode_link_message, encode_link_message

QUEUED_MAX = 256
"""Messages that wait behind a link's current write, about 350 kB. Further ones are dropped, as by a router."""
READ_SIZE = 16_384
CLOSE_S = 0.1
"""How long to wait for the kernel to take a close frame."""

BROKEN = (trio.BrokenResourceError, trio.ClosedResourceError, OSError, MalformedMessage)
"""The errors that end a link or a splice, and nothing else."""

type Handler = Callable[[LinkMessage | None], None]
"""Gets None for a message from a later version."""


class Link:
    """Sends and receives messages on a stream whose handshake is complete. The caller closes the socket."""

    def __init__(self, stream: trio.SocketStream, channel: Channel) -> None:
        self._stream = stream
        self._channel = channel
        self._queue: list[LinkMessage] = []
        self._has_queued = trio.Event()
        self.scope = trio.CancelScope()
        """Cancel this to give up the link."""
        self.heard_at = trio.current_time()
        """When the last message arrived."""
        self._has_read_eof = False
        self._was_reset = False

    @property
    def has_peer_exited(self) -> bool:
        """Whether the link has ended with a FIN and without a close frame."""
        return self._has_read_eof and not self._was_reset

    def send(self, message: LinkMessage) -> None:
        """Queue a message, or drop it if the link is congested."""
        if len(self._queue) < QUEUED_MAX:
            self._queue.append(message)
            self._has_queued.set()

    async def run(self, handle: Handler) -> None:
        """Pass each received message to `handle` until the link breaks or either side gives it up."""
        try:
            with self.scope:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._write)
                    await self._read(handle)
                    self.scope.cancel()
            with suppress(*BROKEN), trio.move_on_after(CLOSE_S):
                await self._stream.send_all(self._channel.close())
        finally:
            # If this node is ending, a close would send a reset in place of the FIN whenever a datagram is unread.
            with suppress(OSError):
                self._stream.socket.shutdown(socket.SHUT_WR)

    async def _write(self) -> None:
        """Send all that is queued in one write. A loop iteration reads many datagrams, so single ones would lag."""
        try:
            while True:
                await self._has_queued.wait()
                self._has_queued = trio.Event()
                batch, self._queue = self._queue, []
                await self._stream.send_all(b"".join(self._channel.seal(encode_link_message(one)) for one in batch))
        except BROKEN as error:
            # The kernel reports a reset or a timeout only once, so the reader now gets an EOF, and ends the link. A
            # broken pipe means that the reader has had the error, or that a FIN came first.
            self._was_reset = not isinstance(error.__cause__, BrokenPipeError)

    async def _read(self, handle: Handler) -> None:
        data = b""  # messages may have arrived with the handshake
        with suppress(*BROKEN):
            while True:
                for text in self._channel.receive(data):
                    self.heard_at = trio.current_time()
                    handle(decode_link_message(text))
                if self._channel.closed_by_peer:
                    return
                data = bytes(await self._stream.receive_some(READ_SIZE))
                if not data:
                    self._has_read_eof = True
                    return
