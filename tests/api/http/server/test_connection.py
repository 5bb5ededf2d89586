"""One connection: when it is closed, and what it refuses."""

from urllib.parse import quote

import pytest
import trio
import trio.testing

from shoal.api.facade.cluster import JoinReport
from shoal.api.http.pipeline import GET, MustWait
from shoal.api.http.server import connection, connection_limit, malformed
from tests.api.http_client import RawClient, add_routes, fetch_app, make_app, serving
from tests.api.memory_node import MemoryNode


@pytest.mark.slow
async def test_connection_idle_is_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    """A connection without a further request is closed, as is one whose head never ends."""
    monkeypatch.setattr(connection_limit, "KEEP_ALIVE_S", 0.1)
    monkeypatch.setattr(connection_limit, "FIRST_HEAD_S", 0.1)
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        assert (await client.fetch("GET", "/livez")).status == 200
        slow = await RawClient.connect(address)
        await slow.send(b"GET /livez HTTP/1.1\r\nHost: ")
        with trio.fail_after(10):
            assert await client.read_until(b"never") == b""
            assert await slow.read_until(b"never") == b""


@pytest.mark.slow
async def test_busy_connection_is_not_idle(monkeypatch: pytest.MonkeyPatch) -> None:
    """A request in service may take longer than a connection may be idle."""
    monkeypatch.setattr(connection_limit, "KEEP_ALIVE_S", 0.1)
    monkeypatch.setattr(connection_limit, "FIRST_HEAD_S", 0.1)
    view = MemoryNode()

    async def slow_join(addresses: object, timeout_s: float) -> JoinReport:
        await trio.sleep(0.3)
        return JoinReport(1)

    monkeypatch.setattr(view.cluster, "join", slow_join)
    async with serving(make_app(view)) as address:
        client = await RawClient.connect(address)
        assert (await client.fetch("POST", "/v1/agent/join?address=a")).json["num_joined"] == 1


async def test_connection_ignores_upgrade() -> None:
    """An offer to upgrade to HTTP/2, as `curl --http2` sends it, is answered in HTTP/1.1."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        extra = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABkAAQAoAAAAAIAAAAA\r\n"
        assert (await client.fetch("GET", "/livez", extra)).status == 200


@pytest.mark.slow
@pytest.mark.parametrize("member_count", [3, 1_000])
async def test_response_is_sent_in_one_piece(member_count: int) -> None:
    """Small answers, and those sent separately from their heads, arrive complete and in order."""
    app = make_app(MemoryNode(member_count))
    made = await fetch_app(app, "GET", "/v1/agent/members")
    assert (len(made.body) > connection.JOINED_SIZE_MAX) == (member_count > 3)
    async with serving(app) as address:
        client = await RawClient.connect(address)
        for _ in range(3):
            assert (await client.fetch("GET", "/v1/agent/members")).body == made.body


async def test_connection_pipelined_requests() -> None:
    """Pipelined requests are answered one after the other."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await client.send(b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n" * 3)
        assert [(await client.read_answer()).status for _ in range(3)] == [200, 200, 200]


@pytest.mark.parametrize("piece_size", [1, 1_000])
async def test_connection_accepts_raw_utf8_in_the_target(piece_size: int) -> None:
    """Raw UTF-8 means the same as its percent-encoding, also in pipelined requests; a body is left as it is."""
    seen = []

    async def app(scope, receive, send) -> None:
        if scope["type"] == "http":
            body = b""
            while (message := await receive())["more_body"]:
                body += message["body"]
            seen.append((scope["path"], scope["query_string"].decode(), body.decode()))
            await send({"type": "http.response.start", "status": 204})
            await send({"type": "http.response.body"})

    quart = make_app(MemoryNode())
    data = "PUT /ü%20x?note=größer HTTP/1.1\r\nHost: localhost\r\nContent-Length: 4\r\n\r\na ß".encode() * 2
    async with serving(quart) as address:
        original, quart.asgi_app = quart.asgi_app, app
        client = await RawClient.connect(address)
        for start in range(0, len(data), piece_size):
            await client.send(data[start : start + piece_size])
            await trio.testing.wait_all_tasks_blocked()
        assert [(await client.read_until(b"\r\n\r\n")).split()[1] for _ in range(2)] == [b"204", b"204"]
        quart.asgi_app = original
    assert seen == [("/ü x", f"note={quote('größer')}", "a ß")] * 2


async def test_connection_half_closed_is_answered() -> None:
    """A client that closes its sending half, as `nc -N` does, still gets the answers to all its requests."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await client.send(b"GET /v1/regions HTTP/1.1\r\nHost: localhost\r\n\r\n" * 3)
        await client.stream.send_eof()
        with trio.fail_after(10):
            assert (await client.read_until(b"never")).count(b"HTTP/1.1 200") == 3


@pytest.mark.slow
@pytest.mark.parametrize("behind", [b"", b"G", b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n", b"x" * 1_000_000])
async def test_connection_client_gone_ends_its_blocking_query(monkeypatch: pytest.MonkeyPatch, behind: bytes) -> None:
    """A client that disconnects ends its blocking query, whatever it sent behind the request."""
    monkeypatch.setattr(connection, "PIPELINED_S", 0.2)
    monkeypatch.setattr(connection, "HALF_CLOSED_S", 0.05)
    ended = trio.Event()

    async def wait() -> None:
        try:
            await trio.sleep_forever()
        finally:
            ended.set()

    def blocking(_request):
        raise MustWait(wait, 600)

    app = make_app(MemoryNode())
    add_routes(app, [("/blocking", GET, blocking)])
    async with serving(app) as address:
        client = await RawClient.connect(address)
        with trio.move_on_after(0.5):  # the server may not read all of it
            await client.send(b"GET /blocking HTTP/1.1\r\nHost: localhost\r\n\r\n" + behind)
        await trio.testing.wait_all_tasks_blocked(0.05)
        await client.stream.aclose()
        with trio.fail_after(10):
            await ended.wait()


@pytest.mark.parametrize(
    ("request_bytes", "status", "words"),
    [
        (b"GET /livez HTTP/1.1\r\n\r\n", 400, "missing Host header"),
        (
            b"GET /livez HTTP/1.1\r\nHost: localhost\r\nHost: other\r\n\r\n",
            400,
            "multiple Host headers",
        ),
        (b"POST /v1/agent/join HTTP/1.1\r\nHost: a\r\nContent-Length: x\r\n\r\n", 400, "Content-Length is not"),
        (b"POST /v1/agent/join HTTP/1.1\r\nHost: a\r\nContent-Length: -5\r\n\r\n", 400, "Content-Length is not"),
        (
            b"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n",
            400,
            "conflicting Content-Length",
        ),
        (b"POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: gzip\r\n\r\n", 501, "only be chunked"),
        (b"GET / HTTP/1.1\r\nHost : a\r\n\r\n", 400, "NAME: VALUE"),
        (b"GET / HTTP/1.1\r\nHost: a\r\nX: \x00\r\n\r\n", 400, "NAME: VALUE"),
        (b"GET / HTTP/1.1\r\n Host: a\r\n\r\n", 400, "begins with whitespace"),
        (b"\x16\x03\x01\x02\x00\x01\r\n\r\n", 400, malformed.TLS),
        (b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", 505, "HTTP/2.0 is not supported"),
        (b"GET /livez HTTP/3.0\r\nHost: a\r\n\r\n", 505, "HTTP/3.0 is not supported"),
        (b"GET /\x01 HTTP/3.0\r\nHost: a\r\n\r\n", 400, "HTTP/3.0 is not supported"),
        (b"GET /\x01 HTTP/1.1\r\nHost: a\r\n\r\n", 400, "malformed request header"),
        (b"hello\r\n\r\n", 400, malformed.NOT_HTTP),
        (b"GET /a b HTTP/1.1\r\nHost: a\r\n\r\n", 400, malformed.NOT_HTTP),
    ],
)
async def test_connection_refuses_malformed_requests(request_bytes: bytes, status: int, words: str) -> None:
    """A malformed request is refused with the reason, and ends the connection."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await client.send(request_bytes)
        answer = await client.read_answer()
        assert (answer.status, answer.headers["content-type"]) == (status, "text/plain; charset=utf-8")
        assert answer.headers["x-content-type-options"] == "nosniff"
        assert words in answer.text
        with trio.fail_after(10):
            assert await client.read_until(b"never") == b""
        await client.stream.aclose()  # the server waits for that


@pytest.mark.parametrize(("has_begun", "status"), [(False, b"500"), (True, b"200")])
async def test_connection_ends_when_the_app_raises(has_begun, status, caplog, contained_errors):
    """An exception is logged and ends the connection, with a 500 unless the response has begun."""

    async def app(scope, receive, send):
        if has_begun:
            await send({"type": "http.response.start", "status": 200})
            await send({"type": "http.response.body", "body": b"part", "more_body": True})
        raise ZeroDivisionError

    quart = make_app(MemoryNode())
    async with serving(quart) as address:
        original, quart.asgi_app = quart.asgi_app, app
        client = await RawClient.connect(address)
        await client.send(b"PUT /x HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with trio.fail_after(10):
            assert (await client.read_until(b"never")).split()[1] == status
        await client.stream.aclose()
        quart.asgi_app = original
    assert "ZeroDivisionError" in caplog.text


async def test_connection_refuses_endless_head() -> None:
    """A head beyond the limit is 431 with a sentence, even if its end never comes."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await client.send(b"GET /livez HTTP/1.1\r\nX: " + b"a" * 200_000)
        answer = await client.read_answer()
        assert (answer.status, answer.text) == (431, malformed.TOO_LARGE.format(bound=65_536))
        await client.stream.aclose()


async def test_connection_refuses_bad_chunks() -> None:
    """A body with malformed chunks is 400 with the reason."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await client.send(b"POST /v1/agent/join HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n")
        answer = await client.read_answer()
        assert (answer.status, answer.headers["connection"]) == (400, "close")
        assert "invalid chunked" in answer.text
        await client.stream.aclose()


async def test_connection_ends_after_a_request_framed_twice() -> None:
    """A request with both a length and chunks is answered, and nothing behind it is read."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        framing = b"Transfer-Encoding: chunked\r\nContent-Length: 3\r\n"
        await client.send(b"POST /v1/agent/join HTTP/1.1\r\nHost: localhost\r\n" + framing + b"\r\n0\r\n\r\n")
        assert (await client.read_answer()).headers["connection"] == "close"
        with trio.fail_after(5):
            assert await client.read_until(b"never") == b""
        await client.stream.aclose()


async def test_connection_bounds_the_lines_of_a_head() -> None:
    """Too many headers are 431, sent at once or line by line; empty lines before a request are ignored."""
    async with serving(make_app(MemoryNode())) as address:
        for pieces in ((b"a:\r\n" * 300,), (b"a:\r\n" * 200, b"a:\r\n" * 200)):
            client = await RawClient.connect(address)
            await client.send(b"\r\n\r\nGET /livez HTTP/1.1\r\nHost: localhost\r\n")
            for piece in pieces:
                await trio.testing.wait_all_tasks_blocked(0.01)
                await client.send(piece)
            assert (await client.read_answer()).status == 431
        client = await RawClient.connect(address)
        await client.send(b"\r\n\r\nGET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert (await client.read_answer()).status == 200
