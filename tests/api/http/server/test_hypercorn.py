"""HTTP/2 and disconnects under Hypercorn. test_serve.py and the dialects' tests cover HTTP/1.1 on both servers."""

import os
import socket
import ssl
import struct
import tempfile
from contextlib import asynccontextmanager

import h2.connection
import h2.events
import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from shoal.api.http.pipeline import GET
from shoal.api.http.responses import Response
from shoal.api.http.server import ListenConfig, ListenFailed, TlsSlot, load_tls, serve
from shoal.api.http.upload import BODY_SIZE_MAX
from shoal.protocol.address import Address
from tests.api.http.slow_writes import SlowWrites
from tests.api.http_client import HttpResponse, RawClient, add_routes, make_app, make_consul_app, serving
from tests.api.memory_node import ADMIN_TOKEN, MemoryNode
from tests.support.certificate import Authority

pytestmark = pytest.mark.parametrize("http_server", ["hypercorn"], indirect=True)


class Http2Client:
    """Sends requests on one connection, and reads their responses in any order."""

    def __init__(self, stream):
        self.stream, self._h2 = stream, h2.connection.H2Connection()
        self._h2.initiate_connection()
        self._h2.increment_flow_control_window(1 << 30)  # as Go does, so that only the window of a stream runs out
        self._headers, self._bodies, self._ended = {}, {}, set()
        self.stalled, self.reset = set(), set()

    async def send(self, method, path, body=b"", host="localhost", headers=()):
        number = self._h2.get_next_available_stream_id()
        head = [(":method", method), (":path", path), (":scheme", "http"), (":authority", host), *headers]
        self._h2.send_headers(number, head, end_stream=not body)
        while body:
            if size := min(self._h2.local_flow_control_window(number), 16_384):
                self._h2.send_data(number, body[:size], end_stream=len(body) <= size)
                body = body[size:]
            else:
                await self._receive()
        await self.stream.send_all(self._h2.data_to_send())
        return number

    async def cancel(self, number):
        self._h2.reset_stream(number)
        await self.stream.send_all(self._h2.data_to_send())

    async def response(self, number):
        while number not in self._ended:
            await self._receive()
        headers = self._headers[number]
        return HttpResponse(int(headers[":status"]), headers, self._bodies.get(number, b""))

    async def fetch(self, *arguments, **options):
        with trio.fail_after(20):
            return await self.response(await self.send(*arguments, **options))

    async def _receive(self):
        await self.stream.send_all(self._h2.data_to_send())
        if not (data := await self.stream.receive_some()):
            raise trio.BrokenResourceError
        for event in self._h2.receive_data(data):
            if isinstance(event, h2.events.ResponseReceived):
                self._headers[event.stream_id] = {name.decode(): value.decode() for name, value in event.headers}
            elif isinstance(event, h2.events.DataReceived):
                self._bodies[event.stream_id] = self._bodies.get(event.stream_id, b"") + event.data
                if event.stream_id not in self.stalled:
                    self._h2.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
            elif isinstance(event, h2.events.StreamReset):
                self.reset.add(event.stream_id)
            elif isinstance(event, h2.events.StreamEnded):
                self._ended.add(event.stream_id)


@asynccontextmanager
async def connect(address):
    async with await trio.open_tcp_stream(address.host, address.port) as stream:
        yield Http2Client(stream)


@pytest.mark.slow
async def test_blocking_queries_share_a_connection_with_the_write_that_wakes_them():
    async with serving(make_consul_app(MemoryNode())) as address, connect(address) as client:
        index = (await client.fetch("GET", "/v1/catalog/services")).headers["x-consul-index"]
        waiting = [await client.send("GET", f"/v1/catalog/services?index={index}") for _ in range(20)]
        assert (await client.fetch("PUT", "/v1/agent/service/register", b'{"Name": "web"}')).status == 200
        with trio.fail_after(20):
            assert all(["web" in (await client.response(number)).json for number in waiting])


@pytest.mark.slow
async def test_tokens_hosts_and_body_sizes_are_checked():
    async with serving(make_consul_app(MemoryNode(), acl=True)) as address, connect(address) as client:
        token = [("x-consul-token", ADMIN_TOKEN)]
        assert (await client.fetch("GET", "/v1/agent/self")).status == 403
        assert (await client.fetch("GET", "/v1/agent/self", headers=token)).status == 200
        assert (await client.fetch("GET", "/v1/agent/self", host="other.example", headers=token)).status == 403
        oversized = bytes(BODY_SIZE_MAX + 1)
        assert (await client.fetch("PUT", "/v1/agent/service/register", oversized, headers=token)).status == 413


@pytest.mark.slow
async def test_early_response_to_an_upload_leaves_other_streams_open():
    async with serving(make_consul_app(MemoryNode())) as address, connect(address) as client:
        index = (await client.fetch("GET", "/v1/catalog/services")).headers["x-consul-index"]
        waiting = await client.send("GET", f"/v1/catalog/services?index={index}")
        assert (await client.fetch("PUT", "/v1/agent/service/register", bytes(3 * BODY_SIZE_MAX))).status == 413
        assert (await client.fetch("PUT", "/v1/agent/service/register", b'{"Name": "web"}')).status == 200
        with trio.fail_after(20):
            assert "web" in (await client.response(waiting)).json


@pytest.mark.slow
async def test_stalled_reader_gets_backpressure_and_then_a_reset(monkeypatch):
    monkeypatch.setattr("shoal.api.http.server.hypercorn_connection.SEND_S", 1.0)
    app, sizes, ended = make_app(MemoryNode()), [], trio.Event()

    async def with_feed(scope, receive, send):
        if scope["path"] != "/feed":
            await asgi_app(scope, receive, send)
            return
        await send({"type": "http.response.start", "status": 200, "headers": []})
        try:
            for _ in range(1_000):
                await send({"type": "http.response.body", "body": bytes(4096), "more_body": True})
                sizes.append(4096)
        finally:
            ended.set()

    asgi_app, app.asgi_app = app.asgi_app, with_feed
    async with serving(app) as address, connect(address) as client:
        client.stalled.add(await client.send("GET", "/feed"))
        with trio.fail_after(20):
            await ended.wait()
            assert 0 < sum(sizes) <= 65_535  # the stream's flow control window
            while client.reset != client.stalled:
                assert (await client.fetch("GET", "/livez")).status == 200
        assert (await client.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
async def test_streams_count_against_the_limit_but_health_probes_do_not():
    async with serving(make_consul_app(MemoryNode()), connections_max=2) as address, connect(address) as client:
        index = (await client.fetch("GET", "/v1/catalog/services")).headers["x-consul-index"]
        for _ in range(2):
            await client.send("GET", f"/v1/catalog/services?index={index}")
        assert (await client.fetch("GET", "/livez")).status == 200
        assert (await client.fetch("GET", "/v1/catalog/services")).status == 503


@pytest.mark.slow
async def test_stalled_streams_give_way_at_the_limit(monkeypatch):
    monkeypatch.setattr("shoal.api.http.server.connection_limit.STALLED_S", 0.05)
    app = make_app(MemoryNode())
    add_routes(app, [("/large", GET, lambda _: Response(bytes(300_000)))])
    async with serving(app, connections_max=2) as address, connect(address) as stalled, connect(address) as other:
        for _ in range(2):
            await stalled.send("GET", "/large")
        await wait_all_tasks_blocked(0.1)
        with trio.fail_after(10):
            while (await other.fetch("GET", "/large")).status != 200:
                await trio.sleep(0.1)


@pytest.mark.slow
async def test_large_responses_arrive_whole():
    app, body = make_app(MemoryNode()), bytes(range(256)) * 1_000
    add_routes(app, [("/large", GET, lambda _: Response(body))])
    async with serving(app) as address, connect(address) as client:
        numbers = [await client.send("GET", "/large") for _ in range(3)]
        assert [(await client.response(number)).body == body for number in numbers] == [True] * 3


@pytest.mark.slow
@pytest.mark.parametrize("is_canceled", [True, False], ids=["canceled", "stalled"])
async def test_abandoned_download_does_not_delay_the_next_one(is_canceled):
    app, body = make_app(MemoryNode()), bytes(300_000)
    add_routes(app, [("/large", GET, lambda _: Response(body))])
    async with serving(app) as address, connect(address) as client:
        number = await client.send("GET", "/large")
        await wait_all_tasks_blocked(0.05)
        client.stalled.add(number)
        if is_canceled:
            await client.cancel(number)
        await wait_all_tasks_blocked(0.05)
        with trio.fail_after(10):
            assert (await client.fetch("GET", "/large")).body == body


@pytest.mark.slow
@pytest.mark.parametrize("activity", ["write", "download"])
async def test_disconnect_releases_the_connection(activity):
    """A write still completes, but nothing waits to send a response that nobody will read."""
    writes = SlowWrites()
    add_routes(writes.app, [("/large", GET, lambda _: Response(bytes(1 << 20)))])
    async with serving(writes.app) as address:
        before = os.listdir("/dev/fd")  # noqa: PTH208
        async with connect(address) as client:
            await client.send(*{"write": ("POST", "/slow"), "download": ("GET", "/large")}[activity])
            await wait_all_tasks_blocked(0.05)
        await wait_all_tasks_blocked(0.05)
        writes.release.set()
        with trio.fail_after(10):
            while len(os.listdir("/dev/fd")) > len(before):  # noqa: PTH208
                await trio.sleep(0.01)
    assert writes.finished == (activity == "write")


@pytest.mark.slow
async def test_write_completes_after_its_connection_is_reset(monkeypatch):
    monkeypatch.setattr("shoal.api.http.server.hypercorn_connection.LINGER_S", 0.0)
    writes = SlowWrites()
    async with serving(writes.app) as address:
        with trio.fail_after(10):
            async with connect(address) as client:
                await client.send("POST", "/slow")
                await writes.started.wait()
                client.stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            await wait_all_tasks_blocked(0.05)
            writes.release.set()
            await writes.ended.wait()
    assert writes.finished == 1


@pytest.mark.slow
@pytest.mark.parametrize("ending", ["close", "reset"])
@pytest.mark.parametrize("version", ["1.1", "2"])
async def test_message_is_not_given_to_a_reader_that_has_disconnected(version, ending):
    node = MemoryNode()
    async with serving(make_app(node)) as address:
        async with connect(address) as client:
            if version == "2":
                await client.send("GET", "/v1/cluster/messages")
            else:
                await client.stream.send_all(b"GET /v1/cluster/messages HTTP/1.1\r\nHost: localhost\r\n\r\n")
            received = b""
            with trio.fail_after(10):
                while b"id: 0\n\n" not in received:
                    received += await client.stream.receive_some()
            if ending == "reset":
                client.stream.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        await wait_all_tasks_blocked(0.05)
        node.message(2, b"kept")
        await wait_all_tasks_blocked(0.05)
    assert node.messaging.inbox.waiting_count == 1


@pytest.mark.slow
async def test_blocking_query_of_a_half_closed_client_ends_without_an_error():
    async with serving(make_consul_app(MemoryNode())) as address, (client := await RawClient.connect(address)).stream:
        index = (await client.fetch("GET", "/v1/catalog/services")).headers["x-consul-index"]
        await client.send(f"GET /v1/catalog/services?index={index} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        await client.stream.send_eof()
        with trio.fail_after(10):
            assert await client.read_until(b"never") == b""


@pytest.mark.slow
async def test_body_follows_an_upgrade_only_once_the_client_speaks_http2():
    """Curl fails if more than 32 KiB directly follow the 101 response."""
    app, body = make_app(MemoryNode()), b"x" * 50_000
    add_routes(app, [("/large", GET, lambda _: Response(body))])
    connection = h2.connection.H2Connection()
    settings = connection.initiate_upgrade_connection()
    upgrade = b"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: " + settings
    async with serving(app) as address, await trio.open_tcp_stream(address.host, address.port) as stream:
        await stream.send_all(b"GET /large HTTP/1.1\r\nHost: localhost\r\n%s\r\n\r\n" % upgrade)
        await wait_all_tasks_blocked(0.05)
        with trio.fail_after(10):
            received = await stream.receive_some()
            assert received.startswith(b"HTTP/1.1 101")
            assert b"xxxx" not in received
            await stream.send_all(connection.data_to_send())
            while b"xxxx" not in received:
                received += await stream.receive_some()


@pytest.mark.slow
async def test_path_that_is_not_ascii_does_not_affect_other_connections():
    async with serving(make_app(MemoryNode())) as address, connect(address) as good, connect(address) as bad:
        assert (await good.fetch("GET", "/livez")).status == 200
        assert (await bad.fetch("GET", "/\N{SNOWMAN}")).status == 404
        assert (await good.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
async def test_tls_negotiates_http2_and_requires_the_client_certificate(tmp_path):
    authority = Authority.make(tmp_path / "ca")
    files = [str(path) for path in authority.issue("agent")]
    tls = TlsSlot(load_tls(*files, str(authority.certificate), offers_http2=True))

    async def livez(address, *identity):
        context = ssl.create_default_context(cafile=authority.certificate)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # the test's CA has no key usage
        context.set_alpn_protocols(["h2"])
        if identity:
            context.load_cert_chain(*identity)
        async with await trio.open_ssl_over_tcp_stream(*address, ssl_context=context, https_compatible=True) as stream:
            return (await Http2Client(stream).fetch("GET", "/livez")).status, stream.selected_alpn_protocol()

    async with trio.open_nursery() as nursery:
        config = ListenConfig(Address("127.0.0.1", 0), tls, uses_hypercorn=True)
        address = await nursery.start(serve, make_app(MemoryNode()), config)
        assert await livez(address, *files) == (200, "h2")
        with pytest.raises(trio.BrokenResourceError):
            await livez(address)
        nursery.cancel_scope.cancel()


async def test_unwritable_temporary_directory_stops_the_start(tmp_path, monkeypatch):
    app = make_app(MemoryNode())
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "missing"))
    with pytest.raises(ListenFailed, match="TMPDIR"):
        await serve(app, ListenConfig(Address("127.0.0.1", 0), uses_hypercorn=True))
