"""A scripted gRPC health server."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial

import h2.config
import h2.connection
import h2.events
import trio

Headers = list[tuple[str, str]]
HEAD: Headers = [(":status", "200"), ("content-type", "application/grpc")]
OK: Headers = [("grpc-status", "0")]
SERVING = b"\0\0\0\0\2\x08\1"


class Server:
    """The answer of a server, and the requests that it got."""

    def __init__(self, head: Headers, body: bytes = b"", tail: Headers | None = None) -> None:
        self.head, self.body, self.tail = head, body, tail
        self.port = 0
        self.asked: dict[str, str] = {}
        self.message = b""

    async def serve(self, stream: trio.abc.Stream) -> None:
        """Answer one call."""
        connection = h2.connection.H2Connection(h2.config.H2Configuration(client_side=False))
        connection.initiate_connection()
        await stream.send_all(connection.data_to_send())
        while data := await stream.receive_some():
            for event in connection.receive_data(bytes(data)):
                if isinstance(event, h2.events.RequestReceived):
                    self.asked = {bytes(name).decode(): bytes(value).decode() for name, value in event.headers}
                elif isinstance(event, h2.events.DataReceived):
                    self.message += event.data
                elif isinstance(event, h2.events.StreamEnded):
                    self._answer(connection, event.stream_id)
            await stream.send_all(connection.data_to_send())

    def _answer(self, connection: h2.connection.H2Connection, stream_id: int) -> None:
        connection.send_headers(stream_id, self.head, end_stream=self.tail is None)
        if self.tail is not None:
            for part in (self.body[:3], self.body[3:]):
                connection.send_data(stream_id, part)
            connection.send_headers(stream_id, self.tail, end_stream=True)


@asynccontextmanager
async def serving(serve: Callable[[trio.SocketStream], object]) -> AsyncIterator[int]:
    """Serve on a free port of loopback."""

    async def guarded(stream: trio.SocketStream) -> None:
        try:
            await serve(stream)  # type: ignore[misc]
        except trio.BrokenResourceError:
            pass

    async with trio.open_nursery() as nursery:
        listeners = await nursery.start(partial(trio.serve_tcp, guarded, 0, host="127.0.0.1"))
        yield listeners[0].socket.getsockname()[1]
        nursery.cancel_scope.cancel()
