"""A minimal RPC client, connected to a session in memory."""

from contextlib import asynccontextmanager

import msgpack
import trio
import trio.testing

from shoal.api.serf.session import Shared, serve_session

NO_BODY = sentinel("NO_BODY")


class Client:
    def __init__(self, stream):
        self.stream = stream
        self._unpacker = msgpack.Unpacker()

    async def send(self, command, body=NO_BODY, seq=7):
        values = [{"Command": command, "Seq": seq}] + ([] if body is NO_BODY else [body])
        await self.stream.send_all(b"".join(map(msgpack.packb, values)))

    async def read(self):
        """Return the next value. Raises EOFError if the connection was closed."""
        with trio.fail_after(100):
            while (value := next(self._unpacker, None)) is None:
                if not (data := await self.stream.receive_some()):
                    raise EOFError
                self._unpacker.feed(data)
        return value

    async def call(self, command, body=NO_BODY, seq=7):
        """Send a request, and return the error in the header of its response."""
        await self.send(command, body, seq)
        header = await self.read()
        assert header.keys() == {"Seq", "Error"}
        assert header["Seq"] == seq
        return header["Error"]

    async def get(self, command, body=NO_BODY):
        """Send a request that must succeed, and return the body of its response."""
        assert await self.call(command, body) == ""
        return await self.read()

    async def record(self, seq=7):
        assert await self.read() == {"Seq": seq, "Error": ""}
        return await self.read()

    async def is_closed(self):
        try:
            await self.read()
        except EOFError:
            return True
        return False

    async def is_quiet(self):
        with trio.move_on_after(20):
            await self.read()
            return False
        return True


@asynccontextmanager
async def connect(node, secret=b"", *, handshake=True, pair=trio.testing.memory_stream_pair):
    """Yield a client of a node, or of an existing `Shared`."""
    ours, theirs = pair()

    async def serve():
        async with theirs:
            await serve_session(node if isinstance(node, Shared) else Shared(node, secret), theirs)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(serve)
        client = Client(ours)
        if handshake:
            assert await client.call("handshake", {"Version": 1}) == ""
        yield client
        nursery.cancel_scope.cancel()
