"""A client may pause in a response, as `curl | less` does, until its memory or its connection is needed."""

import socket
import ssl
from contextlib import asynccontextmanager, suppress

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from shoal.api.facade.client_memory import MIB, ClientMemory, Shares
from shoal.api.http.server import ListenConfig, TlsSlot, load_tls, serve
from shoal.api.http.server.connection_limit import KEEP_ALIVE_S, STALLED_S
from shoal.api.http.server.transport import SEND_S
from shoal.protocol.address import Address
from tests.support.certificate import make_certificate

pytestmark = pytest.mark.slow

SIZE = 935_000
END = b"the end"
WAIT_S = 20
SETTLE_S = 0.1


async def app(scope, _receive, send):
    """Respond to /SIZE/COUNT with COUNT parts of SIZE bytes, and then END."""
    size, count = map(int, scope["path"].split("/")[1:])
    length = b"%d" % (size * count + len(END))
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", length)]})
    for _ in range(count):
        await send({"type": "http.response.body", "body": bytes(size), "more_body": True})
    await send({"type": "http.response.body", "body": END})


class Server:
    def __init__(self, address, has_tls, clock):
        self._address = address
        self._has_tls = has_tls
        self._clock = clock

    @asynccontextmanager
    async def request(self, size=SIZE, count=1):
        """Yield a stream whose response has filled the buffers."""
        with trio.socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32 << 10)
            await client.connect(tuple(self._address))
            stream = trio.SocketStream(client)
            if self._has_tls:
                context = ssl.create_default_context()
                context.check_hostname = False
                context.verify_mode = ssl.CERT_NONE
                stream = trio.SSLStream(stream, context, https_compatible=True)
            await stream.send_all(b"GET /%d/%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % (size, count))
            await wait_all_tasks_blocked(SETTLE_S)
            yield stream

    async def pause(self, seconds):
        self._clock.jump(seconds)
        await wait_all_tasks_blocked(SETTLE_S)


async def is_complete(stream):
    received = bytearray()
    with trio.fail_after(WAIT_S), suppress(trio.BrokenResourceError):
        while not received.endswith(END) and (data := await stream.receive_some()):
            received += data
    return received.endswith(END)


@pytest.fixture(params=["h11", "h11+tls", "hypercorn", "hypercorn+tls"])
def start(request, nursery, tmp_path):
    tls = TlsSlot(load_tls(*map(str, make_certificate(tmp_path)))) if "tls" in request.param else None

    async def start(clock, **limits):
        clock.rate = 1
        config = ListenConfig(Address("127.0.0.1", 0), tls, uses_hypercorn="hypercorn" in request.param, **limits)
        return Server(await nursery.start(serve, app, config), tls is not None, clock)

    return start


@pytest.mark.parametrize("size", [SIZE, 280_000], ids=["large", "fits in Hypercorn's relay"])
@pytest.mark.parametrize("pause_s", [25, KEEP_ALIVE_S + 25])
async def test_reader_finishes_after_a_pause(start, mock_clock, size, pause_s):
    server = await start(mock_clock)
    async with server.request(size) as stream:
        await server.pause(pause_s)
        assert await is_complete(stream)


@pytest.mark.parametrize("size", [SIZE, 280_000], ids=["large", "fits in Hypercorn's relay"])
async def test_reader_that_never_resumes_is_dropped(start, mock_clock, size):
    memory = ClientMemory()
    server = await start(mock_clock, memory=memory)
    async with server.request(size):
        await server.pause(SEND_S + 1)
        await server.pause(KEEP_ALIVE_S + 1)
        assert memory.size == 0


@pytest.mark.parametrize(("size", "count"), [(SIZE, 1), (1_000, 1_000)], ids=["response", "stream"])
async def test_paused_reader_gives_way_at_the_connection_limit(start, mock_clock, size, count):
    server = await start(mock_clock, connections_max=1)
    async with server.request(size, count) as paused:
        await wait_all_tasks_blocked(0.5)  # the kernel takes a little more after TCP's first window probe
        await server.pause(STALLED_S)
        async with server.request():  # under Hypercorn it may get a 503, while the evicted handler ends
            assert not await is_complete(paused)
        await wait_all_tasks_blocked(SETTLE_S)
        async with server.request() as retry:
            assert await is_complete(retry)


async def test_paused_reader_gives_way_when_memory_is_short(start, mock_clock):
    server = await start(mock_clock, memory=ClientMemory(Shares(buffers=MIB, connections=2 * MIB), Shares(0, 0)))
    async with server.request() as paused, server.request() as other:
        assert await is_complete(other)
        assert not await is_complete(paused)
