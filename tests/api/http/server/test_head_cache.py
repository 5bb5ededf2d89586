"""The head cache is only an optimization: without it, every response has the same bytes."""

import gc
import os
import random
import re
import time
import weakref
from functools import partial
from typing import Final

import pytest
import trio
import trio.testing

from shoal.api.facade.tokens import Scope
from shoal.api.http.pipeline import GET
from shoal.api.http.request import Request
from shoal.api.http.responses import Response
from shoal.api.http.server import connection, head_cache
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from tests.api.http_client import RawClient, add_routes, fetch_app, make_app, make_consul_app, serving
from tests.api.memory_node import ADMIN_TOKEN, WEAK_TOKEN, MemoryNode, token_of
from tests.api.read_routes import APPS, READS, make_view, target_of

SEED: Final = 20261201
ROUNDS: Final = int(os.environ.get("SHOAL_REPLAY_ROUNDS", "100"))
"""Heads for each app and mode, each sent three times; the full run has 10,000."""

VARYING: Final = ("/metrics", "/v1/metrics", "/v1/agent/metrics", "/v1/cluster/tokens")
"""These depend on earlier requests (counters, when a token was last used), or measure the process."""

TARGETS: Final = {
    name: (
        *(target_of(rule) for app, rule in READS if app == name and rule not in VARYING),
        *(
            "/nothing",
            "//livez",
            "/%zz",
            "/v1/service/",
            "/v1/kv/",
            "/v1/health/service/",
            "/v1/agent/connect/ca/roots",
        ),
    )
    for name in APPS
}
QUERIES: Final = (
    *("", "", "", "pretty", "stale=", "pretty=0", "index=0", "index=1&wait=1ms", "filter=Name==n1", "tag=v1"),
    *("token=x", f"token={ADMIN_TOKEN}", "wait=x", "near=_agent", "%", "%FF", "a=1&a=2", "dc=dc1", "dc=x", "passing"),
    *("namespace=default&region=global&stale=", "region=x", "keys", "format=text", "near=n2", "per_page=1", "hash=x"),
)
LINES: Final = (
    *("Host: localhost", "Host: 127.0.0.1:4646", "host: [::1]", "Host: evil.example", "Accept: */*", "X-Empty:"),
    *("User-Agent: Mozilla/5.0", "Origin: http://evil.example", "Referer: http://evil.example/", "Cookie: a=b"),
    *(
        "Sec-Fetch-Site: cross-site",
        "Connection: keep-alive",
        "Connection: close",
        "Connection: Upgrade",
        "Upgrade: h2c",
    ),
    *("Content-Length: 0", "Content-Length: 3", "Transfer-Encoding: chunked", "Expect: 100-continue", "X-Blank : 1"),
    *(f"Authorization: Bearer {ADMIN_TOKEN}", f"X-Consul-Token: {WEAK_TOKEN}", f"X-Nomad-Token: {ADMIN_TOKEN}"),
    *(f"X-Consul-Token: {token_of(Scope.SERVICE_READ)}", "X-Latin: \xe9", "X-Fold: a\r\n b", "Upgrade: h2c"),
)
_VARYING: Final = re.compile(rb'Date: [^\r]*|"goroutines":[^,}]*')


@pytest.fixture
def replays(monkeypatch) -> list[Request]:
    """Return the list of replayed requests."""
    replayed, repeat = [], Request.repeat
    monkeypatch.setattr(Request, "repeat", lambda request: replayed.append(request) or repeat(request))
    return replayed


def make_head(name: str, rng: random.Random, acl: bool) -> bytes:
    """Return a request that may be plain, odd or malformed; under access control most have a token that may read."""
    target = rng.choice(TARGETS[name]) + rng.choice(("", "", "?")) + rng.choice(QUERIES)
    method = rng.choice(("GET", "GET", "GET", "GET", "HEAD", "PATCH", "get"))
    version = rng.choice(("1.1", "1.1", "1.1", "1.1", "1.0"))
    lines = [] if rng.random() < 0.1 else ["Host: localhost"]
    if acl and rng.random() < 0.7:
        lines.append(f"Authorization: Bearer {ADMIN_TOKEN}")
    lines += rng.sample(LINES, rng.choice((0, 0, 1, 1, 2)))
    end = rng.choice(("\r\n", "\r\n", "\r\n", "\n"))
    head = f"{method} {target} HTTP/{version}{end}" + "".join(line + end for line in lines) + end
    data = bytearray(head.encode("latin-1"))
    if rng.random() < 0.05:
        data[rng.randrange(len(data))] = rng.randrange(256)
    return bytes(data)


async def ask_once(address: Address, head: bytes) -> bytes:
    """Send a head on its own connection, and return all bytes until its end."""
    stream = await trio.open_tcp_stream(address.host, address.port)
    got = b""
    async with stream:
        try:
            await stream.send_all(head)
            await stream.send_eof()
            while data := bytes(await stream.receive_some()):
                got += data
        except trio.BrokenResourceError:
            got += b"(reset)"
    return _VARYING.sub(b"", got.replace(b"%d" % address.port, b"PORT"))


async def ask_all(address: Address, heads: list[bytes], times: int) -> dict[bytes, set[bytes]]:
    """Send each head `times` times, several at once; return the different answers."""
    got: dict[bytes, set[bytes]] = {}
    limit = trio.CapacityLimiter(16)

    async def ask(head: bytes) -> None:
        async with limit:
            got[head] = {await ask_once(address, head) for _ in range(times)}

    async with trio.open_nursery() as nursery:
        for head in heads:
            nursery.start_soon(ask, head)
    return got


@pytest.mark.slow
@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
@pytest.mark.parametrize("name", APPS)
async def test_replay_sends_the_same_bytes_as_the_route(name: str, acl: bool, monkeypatch, replays, mock_clock):
    """A head sent three times gets the same bytes each time as without the cache."""
    mock_clock.autojump_threshold = 0.01  # on a busy machine, the server's timeouts would drop half-closed clients
    rng = random.Random(f"{SEED}{name}{acl}")
    heads = [make_head(name, rng, acl) for _ in range(ROUNDS)]
    monkeypatch.setattr(time, "time", partial(float, time.time()))  # some responses include the time
    monkeypatch.setattr("shoal.api.consul.catalog.query.shuffle", list.reverse)  # and this one is in random order
    view = await make_view()
    got: dict[bool, dict[bytes, set[bytes]]] = {}
    for is_on in (True, False):
        if not is_on:
            assert replays
            replays.clear()
            monkeypatch.setattr(connection, "CACHED_HEADS_MAX", 0)
        async with serving(APPS[name](view, acl)) as address:
            got[is_on] = await ask_all(address, heads, 3 if is_on else 1)
    different = [head for head in heads if got[True][head] != got[False][head]]
    assert [(head, got[True][head], got[False][head]) for head in different[:2]] == []
    assert not replays


async def test_replay_follows_the_node_and_the_token() -> None:
    """A replayed answer shows each change, and a revoked token reads no more."""
    view = MemoryNode()
    async with serving(make_app(view, acl=True)) as address:
        client = await RawClient.connect(address)
        token = token_of(Scope.NODE_READ)
        extra = f"X-Nomad-Token: {token}\r\n"
        bodies = [(await client.fetch("GET", "/v1/agent/members", extra)).body for _ in range(3)]
        assert len(set(bodies)) == 1
        view.set_status(2, Status.FAILED)
        assert (await client.fetch("GET", "/v1/agent/members", extra)).body != bodies[0]
        view.forget_token(token)
        assert (await client.fetch("GET", "/v1/agent/members", extra)).status == 403
        assert (await client.fetch("GET", "/v1/agent/members", extra)).status == 403


async def test_cache_is_bounded(monkeypatch, replays) -> None:
    """A long head is not cached, and the oldest head is dropped at the limit."""
    monkeypatch.setattr(connection, "CACHED_HEADS_MAX", 2)
    monkeypatch.setattr(connection, "ADMITTED_SHARE", 1.0)
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        long = "x" * head_cache.CACHED_HEAD_SIZE_MAX
        for query in (long, long, "a", "b", "c", "b", "c", "a"):
            await client.fetch("GET", f"/livez?{query}")
    assert [request.raw_query for request in replays] == [b"b", b"c"]


@pytest.mark.slow
@pytest.mark.parametrize("count", [25, 40])
async def test_a_cycle_of_more_heads_than_fit_is_mostly_replayed(monkeypatch, replays, count) -> None:
    capacity, rounds = 20, 5
    monkeypatch.setattr(connection, "CACHED_HEADS_MAX", capacity)
    async with serving(make_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        for number in [*range(count)] * (1 + rounds):
            await client.fetch("GET", f"/livez?{number}")
    assert len(replays) > rounds * capacity / 2


async def test_large_body_is_replayed_without_a_copy(replays) -> None:
    app, large = make_app(MemoryNode()), Response(b"x" * (head_cache.CACHED_BODY_SIZE_MAX + 1))
    assert head_cache.CachedHead(None).encode(large)[-1] is large.body
    add_routes(app, [("/large", GET, lambda _request: large)])
    async with serving(app) as address:
        client = await RawClient.connect(address)
        assert [(await client.fetch("GET", "/large")).body for _ in range(3)] == [large.body] * 3
    assert len(replays) == 2


async def test_cached_head_does_not_keep_its_connection(monkeypatch, replays) -> None:
    """With TLS, a closed connection holds many times the memory of a head."""
    connections, run = weakref.WeakSet(), connection.Connection.run
    monkeypatch.setattr(connection.Connection, "run", lambda self: connections.add(self) or run(self))
    async with serving(make_app(MemoryNode())) as address:
        for number in 2 * list(range(5)):
            head = b"GET /livez HTTP/1.1\r\nHost: localhost\r\nX-Number: %d\r\n\r\n" % number
            assert b"HTTP/1.1 200" in await ask_once(address, head)
        gc.collect()
        assert len(replays) == 5
        assert len(connections) <= 2  # the last may still be closing, and the idle timer may refer to another


async def test_path_that_is_valid_only_while_registered_is_not_replayed() -> None:
    async with serving(app := make_consul_app(MemoryNode())) as address:
        client = await RawClient.connect(address)
        await fetch_app(app, "PUT", "/v1/agent/service/register", body=b'{"ID": "/a", "Name": "web"}')
        assert (await client.fetch("GET", "/v1/agent/service//a")).status == 200
        await fetch_app(app, "PUT", "/v1/agent/service/deregister//a")
        assert (await client.fetch("GET", "/v1/agent/service//a")).status == 301


@pytest.mark.slow
async def test_replay_ignores_pieces_of_requests() -> None:
    """A head in two pieces, and one whose body follows later, are never replayed as whole requests."""
    view = MemoryNode()
    view.set_status(1, Status.LEFT)  # so that /livez and /readyz have different responses
    async with serving(make_app(view)) as address:
        for piece, target in (
            (b"GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n", b"GET /livez HTTP/1.1\r\nX: "),
            (b"\r\n", b"GET /livez HTTP/1.1\r\nHost: localhost\r\n"),
        ):
            for _ in range(2):
                client = await RawClient.connect(address)
                await client.fetch("GET", "/regions")  # so that the next piece is read separately
                await client.send(target)
                await trio.testing.wait_all_tasks_blocked(0.01)
                await client.send(piece)
                assert (await client.read_answer()).status == 200
                # alone the piece is a request for /readyz, or malformed: never for /livez, which is 200
                assert b"HTTP/1.1 200" not in await ask_once(address, piece)
        for _ in range(3):
            client = await RawClient.connect(address)
            await client.send(b"GET /livez HTTP/1.1\r\nHost: localhost\r\nContent-Length: 5\r\n\r\n")
            await trio.testing.wait_all_tasks_blocked(0.01)
            await client.send(b"hello")
            assert (await client.read_answer()).status == 200
            assert (await client.fetch("GET", "/readyz")).status == 503
