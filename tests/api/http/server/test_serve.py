"""The server: listening, refusing to listen, and stopping."""

import select
import socket
import ssl
import subprocess
import time
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio
import trio.testing

from shoal.api.http.pipeline import CONCURRENCY_MAX, GET, POST
from shoal.api.http.responses import Response
from shoal.api.http.server import ListenConfig, ListenFailed, TlsSlot, connection_limit, load_tls, serve, transport
from shoal.node.runtime import scheduler
from shoal.protocol.address import Address
from tests.api.http.slow_writes import SlowWrites
from tests.api.http_client import RawClient, add_routes, make_app, serving
from tests.api.memory_node import MemoryNode
from tests.support.needs import needs_ipv6

both_servers = pytest.mark.parametrize("http_server", ["h11", "hypercorn"], indirect=True)
both_servers_slowly = pytest.mark.parametrize(
    "http_server", ["h11", pytest.param("hypercorn", marks=pytest.mark.long)], indirect=True
)


def large_app():
    """Return an app that serves a megabyte at /large."""
    app, response = make_app(MemoryNode()), Response(bytes(1_000_000))
    add_routes(app, [("/large", GET, lambda _request: response)])
    return app


async def test_serve_reports_bound_port() -> None:
    """Port 0 becomes a free port that is reported, and requests on one connection are answered in turn."""
    async with serving(make_app(MemoryNode())) as address:
        assert address.host == "127.0.0.1"
        assert address.port > 0
        client = await RawClient.connect(address)
        for _ in range(3):
            assert (await client.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
@needs_ipv6
async def test_serve_on_ipv6() -> None:
    """The server listens on an IPv6 address."""
    app = make_app(MemoryNode())
    async with trio.open_nursery() as nursery:
        address: Address = await nursery.start(serve, app, ListenConfig(Address("::1", 0)))
        client = await RawClient.connect(address)
        assert (await client.fetch("GET", "/livez")).status == 200
        nursery.cancel_scope.cancel()


async def test_serve_busy_port() -> None:
    """A port in use is one plain sentence, not a group of exceptions."""
    async with serving(make_app(MemoryNode())) as address:
        with pytest.raises(ListenFailed, match=f"HTTP cannot listen on {address}: the port is in use") as failed:
            await serve(make_app(MemoryNode()), ListenConfig(address))
        assert "\n" not in str(failed.value)


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "192.0.2.1"])
async def test_serve_beyond_loopback(host: str) -> None:
    """An address beyond loopback is refused before anything is bound, unless it is allowed."""
    with pytest.raises(ListenFailed, match="could control this node"):
        await serve(make_app(MemoryNode()), ListenConfig(Address(host, 0)))


async def test_serve_address_of_another_machine() -> None:
    """An address that no interface has is one plain sentence."""
    with pytest.raises(ListenFailed, match="this machine has no such address"):
        await serve(make_app(MemoryNode()), ListenConfig(Address("192.0.2.1", 0), beyond_loopback=True))


@pytest.mark.slow
@both_servers
async def test_shutdown_finishes_requests_in_progress(http_server) -> None:
    """At an orderly stop a request in service gets its answer, and no new connection is accepted."""
    begun, proceed, shutdown = trio.Event(), trio.Event(), trio.Event()

    async def slow(_request) -> Response:
        begun.set()
        await proceed.wait()
        return Response(b"done")

    app = make_app(MemoryNode())
    add_routes(app, [("/slow", POST, slow)])
    async with trio.open_nursery() as nursery:
        config = ListenConfig(Address("127.0.0.1", 0), uses_hypercorn=http_server == "hypercorn")
        address: Address = await nursery.start(serve, app, config, shutdown)
        client = await RawClient.connect(address)
        await client.send(b"POST /slow HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await begun.wait()
        shutdown.set()
        await trio.testing.wait_all_tasks_blocked()
        with pytest.raises(OSError, match=str(address.port)):
            await RawClient.connect(address)
        proceed.set()
        assert (await client.read_answer()).body == b"done"


@pytest.mark.slow
@both_servers
async def test_shutdown_finishes_an_upload_in_progress() -> None:
    writes, shutdown = SlowWrites(), trio.Event()
    async with serving(writes.app, shutdown) as address, (client := await RawClient.connect(address)).stream:
        await client.send(b"POST /slow HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{")
        await trio.testing.wait_all_tasks_blocked(0.05)
        shutdown.set()
        await trio.testing.wait_all_tasks_blocked(0.05)
        await client.send(b"}")
        await trio.testing.wait_all_tasks_blocked(0.05)
        writes.release.set()
        with trio.fail_after(10):
            assert (await client.read_answer()).status == 200


@pytest.mark.slow
@both_servers
async def test_half_closed_client_gets_its_response() -> None:
    """`nc -N` closes its sending half as soon as it has sent the request."""
    writes = SlowWrites()
    async with serving(writes.app) as address, (client := await RawClient.connect(address)).stream:
        await client.send(b"POST /slow HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await client.stream.send_eof()
        await trio.testing.wait_all_tasks_blocked(0.05)
        writes.release.set()
        with trio.fail_after(10):
            assert (await client.read_answer()).status == 200


@pytest.mark.slow
@both_servers
async def test_abandoned_response_closes_the_connection() -> None:
    """Otherwise the client would keep waiting for the rest."""
    app = make_app(MemoryNode())

    async def abandon(_scope, _receive, send):
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": b"part", "more_body": True})

    app.asgi_app = abandon
    async with serving(app) as address, (client := await RawClient.connect(address)).stream:
        await client.send(b"GET /feed HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with trio.fail_after(10):
            assert (await client.read_until(b"never")).endswith(b"part\r\n")


@pytest.mark.slow
@both_servers
async def test_serve_ends_streams_and_idle_connections() -> None:
    """An orderly stop waits neither for a stream of events nor for an idle connection."""
    async with serving(make_app(MemoryNode())) as address:
        idle = await RawClient.connect(address)
        await idle.fetch("GET", "/livez")
        stream = await RawClient.connect(address)
        await stream.send(b"GET /v1/cluster/events HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await stream.read_until(b"\n\n")
    assert await idle.read_until(b"never") == b""
    rest = await stream.read_until(b"never")
    assert rest.endswith(b"0\r\n\r\n")


@both_servers_slowly
async def test_serve_survives_garbage() -> None:
    """Bytes that are not HTTP end their own connection and no other."""
    async with serving(make_app(MemoryNode())) as address:
        for garbage in (
            b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
            b"GET / HTTP/1.1\r\n\r\n",
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff",
            b"GET /\xff HTTP/1.1\r\nHost: a\r\n\r\n",
            b"POST /livez HTTP/1.1\r\nHost: localhost\r\nContent-Length: -5\r\n\r\n",
            b"POST /livez HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
            b"GET /livez HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
            b"\x00" * 200_000,
        ):
            client = await RawClient.connect(address)
            with trio.move_on_after(1):
                try:
                    await client.send(garbage)
                    await client.stream.send_eof()
                    await client.read_until(b"never")
                except trio.BrokenResourceError:
                    pass
            await client.stream.aclose()
        other = await RawClient.connect(address)
        assert (await other.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
@both_servers
async def test_serve_cuts_off_client_that_does_not_read(monkeypatch: pytest.MonkeyPatch) -> None:
    """A client that reads nothing for SEND_S loses its connection."""
    monkeypatch.setattr(transport, "SEND_S", 0.2)
    app = large_app()
    async with serving(app) as address:
        client = await RawClient.connect(address)
        await client.send(b"GET /large HTTP/1.1\r\nHost: localhost\r\n\r\n" * 20)
        with trio.fail_after(20):
            received = 0
            await trio.sleep(1)
            try:
                while chunk := await client.stream.receive_some(1 << 20):
                    received += len(chunk)
            except trio.BrokenResourceError:
                pass
        assert received < 20 * 1_000_000


@pytest.mark.slow
@both_servers
async def test_serve_bounds_connections() -> None:
    """Beyond the limit the connection idle for longest is closed, and the new one is answered at once."""
    async with serving(make_app(MemoryNode()), connections_max=2) as address:
        first, second = [await RawClient.connect(address) for _ in range(2)]
        for client in (first, second, first):
            assert (await client.fetch("GET", "/livez")).status == 200
        third = await RawClient.connect(address)
        with trio.fail_after(10):
            assert (await third.fetch("GET", "/livez")).status == 200
            assert await second.read_until(b"never") == b""
        assert (await first.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
@both_servers
async def test_silent_connections_do_not_block_other_clients() -> None:
    """However many silent connections are opened, a supervisor is answered at once."""
    async with serving(make_app(MemoryNode()), connections_max=50) as address, trio.open_nursery() as nursery:

        async def stay_silent() -> None:
            for _ in range(15):
                stream = await trio.open_tcp_stream(address.host, address.port)
                with trio.move_on_after(0.2):
                    await stream.receive_some(1)
                await stream.aclose()

        for _ in range(80):
            nursery.start_soon(stay_silent)
        for _ in range(20):
            with trio.fail_after(2):
                client = await RawClient.connect(address)
                assert (await client.fetch("GET", "/livez", "Connection: close\r\n")).status == 200
                await client.stream.aclose()
        nursery.cancel_scope.cancel()


@pytest.mark.slow
@both_servers
async def test_a_request_is_read_before_later_connections_evict_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """On an overloaded node, the first read waits for its turn, while connections are still being accepted."""
    monkeypatch.setattr(scheduler, "BUDGET_S", -1.0)  # one waiting task runs per loop iteration
    async with serving(make_app(MemoryNode()), connections_max=50) as address:
        with ExitStack() as stack:
            # The server accepts none of them before the next checkpoint.
            clients = [stack.enter_context(socket.create_connection((address.host, address.port))) for _ in range(120)]
            probe = clients[30]
            probe.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            with trio.fail_after(10):
                await trio.lowlevel.wait_readable(probe)
            assert probe.recv(12) == b"HTTP/1.1 200"


@pytest.mark.slow
@both_servers
@pytest.mark.parametrize("stall_s", [0.0, 0.11])
async def test_a_connection_is_not_evicted_between_its_request_and_its_response(stall_s) -> None:
    """The only slot is in use, and another client arrives in every loop iteration."""
    async with serving(make_app(MemoryNode()), connections_max=1) as address:
        with ExitStack() as stack:
            probe = stack.enter_context(socket.create_connection((address.host, address.port)))
            probe.sendall(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
            for _ in range(200):
                await trio.lowlevel.checkpoint()
                if select.select([probe], [], [], 0)[0]:
                    break
                stack.enter_context(socket.create_connection((address.host, address.port)))
                time.sleep(stall_s)
            with trio.fail_after(10):
                await trio.lowlevel.wait_readable(probe)
            response = probe.recv(4096)
    assert response.startswith(b"HTTP/1.1 200")


@pytest.mark.slow
@both_servers
async def test_serve_reserves_connections_for_supervisors() -> None:
    """While all connections are busy, only /livez and /readyz are answered."""
    begun, proceed = [trio.Event() for _ in range(2)], trio.Event()

    async def slow(_request, number: str) -> Response:
        begun[int(number)].set()
        await proceed.wait()
        return Response(b"")

    app = make_app(MemoryNode())
    add_routes(app, [("/slow/<number>", POST, slow)])
    async with serving(app, connections_max=2) as address:
        busy = [await RawClient.connect(address) for _ in range(2)]
        for number, client in enumerate(busy):
            await client.send(b"POST /slow/%d HTTP/1.1\r\nHost: localhost\r\n\r\n" % number)
            await begun[number].wait()
        for target, status in (("/livez", 200), ("/readyz?pretty", 200), ("/v1/agent/members", 503), ("/livezz", 503)):
            client = await RawClient.connect(address)
            with trio.fail_after(10):
                answer = await client.fetch("GET", target)
                assert (answer.status, answer.headers["connection"]) == (status, "close")
                assert await client.read_until(b"never") == b""
            if status == 503:
                assert "only /livez and /readyz" in answer.text
        crowd = [
            await trio.open_tcp_stream(address.host, address.port) for _ in range(3 * connection_limit.RESERVED_MAX)
        ]
        client = await RawClient.connect(address)
        with trio.fail_after(10):
            assert (await client.fetch("GET", "/livez")).status == 200
        proceed.set()
        for client in busy:
            assert (await client.read_answer()).status == 200
        for stream in crowd:
            await stream.aclose()


@pytest.mark.slow
@both_servers_slowly
async def test_serve_pipelining_reader_that_never_reads_delays_nobody() -> None:
    """Twice as many clients as slots request long lists and read nothing: others are served at once."""
    async with serving(large_app(), connections_max=200) as address:
        request = b"GET /large HTTP/1.1\r\nHost: localhost\r\nX-%d: 1\r\n\r\n"
        crowd = [await trio.open_tcp_stream(address.host, address.port) for _ in range(2 * CONCURRENCY_MAX)]
        for stream in crowd:
            await stream.send_all(b"".join(request % number for number in range(10)))
        client = await RawClient.connect(address)
        with trio.fail_after(15):
            for _ in range(5):
                assert (await client.fetch("GET", "/v1/regions")).status == 200
        for stream in crowd:
            await stream.aclose()


async def test_serve_tls(tmp_path: Path) -> None:
    """With a certificate the API is served over TLS."""
    certificate, key = str(tmp_path / "cert.pem"), str(tmp_path / "key.pem")
    made = subprocess.run(
        [
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-days", "2", "-subj", "/CN=localhost", "-addext", "subjectAltName=IP:127.0.0.1"),
            *("-keyout", key, "-out", certificate),
        ],
        check=False,
        capture_output=True,
    )
    if made.returncode:
        pytest.skip("openssl cannot make a certificate here")
    async with trio.open_nursery() as nursery:
        listen = ListenConfig(Address("127.0.0.1", 0), tls=TlsSlot(load_tls(certificate, key)))
        address: Address = await nursery.start(serve, make_app(MemoryNode()), listen)
        trusted = ssl.create_default_context(cafile=certificate)
        stream = await trio.open_ssl_over_tcp_stream(
            address.host, address.port, ssl_context=trusted, https_compatible=True
        )
        await stream.send_all(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert b" 200 " in await stream.receive_some(1_000)
        nursery.cancel_scope.cancel()


def test_tls_files_unusable(tmp_path: Path) -> None:
    """Files that are missing or no certificate are refused in one sentence."""
    nothing = tmp_path / "nothing.pem"
    with pytest.raises(ListenFailed, match="No such file"):
        load_tls(str(nothing), str(nothing))
    nothing.write_text("not a certificate")
    with pytest.raises(ListenFailed, match="TLS cannot use"):
        load_tls(str(nothing), str(nothing))
