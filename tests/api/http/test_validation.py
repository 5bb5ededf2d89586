"""Request validation: Host, Origin, and size limits."""

import pytest
import trio
import trio.testing

from shoal.api.http.upload import BODY_SIZE_MAX, DRAIN_SIZE_MAX
from shoal.api.http.validation import QUERY_SIZE_MAX
from tests.api.http_client import RawClient, fetch, fetch_app, make_app, serving
from tests.api.memory_node import MemoryNode
from tests.api.observe import snapshot

LONG_PATH = 500_000
"""Segments; far more than the server's largest head has room for."""


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "127.0.0.1:4646", "[::1]:4646", "10.1.2.3:80", "localhost", "LocalHost:99", "Node.Example:1"]
)
async def test_host_accepted(host: str) -> None:
    """An IP address, localhost and a configured name are accepted as Host."""
    app = make_app(MemoryNode(), frozenset({"node.example"}))
    assert (await fetch_app(app, "GET", "/livez", {"Host": host})).status == 200


@pytest.mark.parametrize(
    "host", ["evil.example", "evil.example:4646", "127.0.0.1.evil.example", "", "a b", "[::1", "x" * 999]
)
async def test_host_refused(host: str) -> None:
    """Any other Host is refused, whatever it resolves to, with a sentence that names the setting that allows it."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", "/v1/agent/join?address=127.0.0.1:4650", {"Host": host})
    assert answer.status == 403
    assert "Host" in answer.text
    assert "--http-allowed-host" in answer.text
    assert snapshot(view) == before


@pytest.mark.parametrize("origin", ["http://127.0.0.1:4646", "https://127.0.0.1:4646"])
async def test_own_origin_accepted(origin: str) -> None:
    """The API's own Origin is accepted."""
    assert (await fetch(MemoryNode(), "GET", "/livez", {"Origin": origin})).status == 200


@pytest.mark.parametrize(
    "origin",
    ["http://evil.example", "null", "http://127.0.0.1:4647", "http://127.0.0.1", "", "http://127.0.0.1:4646.evil"],
)
async def test_foreign_origin_refused(origin: str) -> None:
    """A foreign Origin is refused before any route is called."""
    view = MemoryNode()
    before = snapshot(view)
    answer = await fetch(view, "POST", "/v1/agent/force-leave?node=n2", {"Origin": origin})
    assert answer.status == 403
    assert snapshot(view) == before


async def test_native_refusal_is_json() -> None:
    """On native routes validation errors are JSON too."""
    answer = await fetch(MemoryNode(), "GET", "/v1/cluster/members", {"Origin": "http://evil.example"})
    assert answer.json["code"] == "FORBIDDEN"


async def test_query_too_long() -> None:
    """A query beyond the limit is 414."""
    target = "/v1/agent/members?x=" + "y" * QUERY_SIZE_MAX
    assert (await fetch(MemoryNode(), "GET", target)).status == 414


@pytest.mark.slow
@pytest.mark.parametrize(
    ("begin", "piece", "status"),
    [("", "/a", 404), ("/v1/agent", "/%41", 404), ("/" + "%41" * LONG_PATH, "/a/..", 301)],
    ids=["unknown", "escaped", "dots"],
)
async def test_long_path_takes_linear_time(begin: str, piece: str, status: int) -> None:
    """To clean one of 32 KB took ten seconds, to explain that it is unknown two; these would not end."""
    assert (await fetch(MemoryNode(), "GET", begin + piece * LONG_PATH)).status == status


async def test_largest_body_passes() -> None:
    """A body of exactly the limit reaches the route, which refuses its content."""
    answer = await fetch(
        MemoryNode(), "PUT", "/v1/cluster/tags", {"X-Nomad-Token": "the-admin-token"}, b" " * BODY_SIZE_MAX
    )
    assert answer.status == 400


async def test_large_body_keeps_connection() -> None:
    """A body beyond the limit is 413, and the same connection answers the next request."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        size = BODY_SIZE_MAX + 1
        await client.send(b"PUT /v1/agent/members HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n" % size)
        await client.send(b"x" * size)
        assert (await client.read_answer()).status == 413
        assert (await client.fetch("GET", "/livez")).status == 200


@pytest.mark.slow
@pytest.mark.parametrize("is_chunked", [False, True])
async def test_huge_body_gets_its_response(is_chunked: bool) -> None:
    """A client that sends a huge body before it reads gets the 413, and then the connection ends."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        size, piece = DRAIN_SIZE_MAX * 2, b"x" * 65_536
        framing = b"Transfer-Encoding: chunked" if is_chunked else b"Content-Length: %d" % size
        await client.send(b"POST /livez HTTP/1.1\r\nHost: localhost\r\n%b\r\n\r\n" % framing)
        for _ in range(size // len(piece)):
            await client.send(b"10000\r\n%b\r\n" % piece if is_chunked else piece)
        await client.send(b"0\r\n\r\n" * is_chunked)
        answer = await client.read_answer()
        assert (answer.status, str(BODY_SIZE_MAX) in answer.text) == (413, True)
        assert await client.read_until(b"more") == b""
        await client.stream.aclose()


@pytest.mark.parametrize("extra", [b"", b"Expect: 100-continue\r\n"])
async def test_announced_body_is_rejected_before_it_is_sent(extra: bytes) -> None:
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        size = BODY_SIZE_MAX + 1
        await client.send(b"POST /livez HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n%b\r\n" % (size, extra))
        assert (await client.read_until(b"\r\n")).split()[1] == b"413"
        await client.stream.aclose()


@pytest.mark.parametrize("pause_s", [0.5, 1_000])
async def test_endless_body_is_abandoned(autojump_clock: trio.testing.MockClock, pause_s: float) -> None:
    """A slow oversized body gets 413 rather than 408, and is not discarded forever."""
    sent = []

    async def receive():
        await trio.sleep(pause_s)
        return {"type": "http.request", "body": b"x", "more_body": True}

    async def send(message):
        sent.append(message)

    headers = [(b"host", b"localhost"), (b"content-length", b"9" * 20)]
    scope = {"type": "http", "http_version": "1.1", "method": "PUT", "headers": headers}
    with trio.fail_after(60):
        await make_app(MemoryNode()).asgi_app(
            scope | {"path": "/", "raw_path": b"/", "query_string": b""}, receive, send
        )
    assert sent[0]["status"] == 413


async def test_unread_body_is_discarded() -> None:
    """After a route that reads no body the connection can be used again."""
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        body = b"x" * 500_000
        await client.send(b"POST /v1/agent/join?address=127.0.0.1:4650 HTTP/1.1\r\nHost: localhost\r\n")
        await client.send(b"Content-Length: %d\r\n\r\n%b" % (len(body), body))
        assert (await client.read_answer()).json["num_joined"] == 1
        assert (await client.fetch("GET", "/livez")).status == 200


async def test_slow_body_times_out(autojump_clock: trio.testing.MockClock) -> None:
    """A body that does not arrive in time is 408."""
    sent: list[dict[str, object]] = []

    async def receive() -> dict[str, object]:
        await trio.sleep_forever()

    async def send(message: dict[str, object]) -> None:
        sent.append(message)

    headers = [(b"host", b"localhost"), (b"content-length", b"5")]
    scope = {"type": "http", "http_version": "1.1", "method": "GET", "path": "/livez", "raw_path": b"/livez"}
    scope |= {"query_string": b"", "headers": headers}
    await make_app(MemoryNode())(scope, receive, send)
    assert sent[0]["status"] == 408


@pytest.mark.slow
async def test_absolute_target() -> None:
    """A target with scheme and host, as proxies write it, is served by its path."""
    assert (await fetch(MemoryNode(), "GET", "http://localhost/livez")).status == 200
    for target in ("http://[::", "livez", "*", ""):
        assert (await fetch(MemoryNode(), "GET", target)).status == 400


async def test_refuses_websocket() -> None:
    """WebSocket is refused under a server that supports it, and our own ignores the offer."""
    sent: list[dict[str, object]] = []

    async def receive() -> dict[str, object]:
        await trio.lowlevel.checkpoint()
        return {"type": "websocket.connect"}

    async def send(message: dict[str, object]) -> None:
        await trio.lowlevel.checkpoint()
        sent.append(message)

    await make_app(MemoryNode())({"type": "websocket"}, receive, send)  # type: ignore[arg-type]
    assert sent == [{"type": "websocket.close", "code": 1008}]
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        offer = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: eA==\r\n"
        assert (await client.fetch("GET", "/livez", offer)).status == 200
