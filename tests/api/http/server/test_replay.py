"""Replayed answers: the same bytes that h11 and the app would send, for every head at every time."""

import os
import random
import re
from typing import Final

import pytest
import trio
import trio.testing

from shoal.api.facade.node import Health
from shoal.api.facade.tokens import Scope
from shoal.api.http.responses import Response
from shoal.api.http.server.replay import HEAD_SIZE_MAX, HEADS_MAX, KEPT_SIZE_MAX, Pieces, Replays
from shoal.api.http.server.wire import answer_bytes
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from tests.api.fake_tokens import ADMIN_TOKEN, WEAK_TOKEN, token_of
from tests.api.fake_view import FakeView
from tests.api.http_client import RawClient, make_app, serving
from tests.api.read_routes import APPS, READS, make_view, target_of
from tests.api.test_fast_path import VARYING

SEED: Final = 20261201
ROUNDS: Final = int(os.environ.get("SHOAL_REPLAY_ROUNDS", "100"))
"""Heads for each app and mode, each sent three times; the full run has 10,000."""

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


@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
@pytest.mark.parametrize("name", APPS)
async def test_replay_sends_the_same_bytes_as_the_route(name: str, acl: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    """A head sent three times gets the same bytes each time as from Quart's route."""
    rng = random.Random(f"{SEED}{name}{acl}")
    heads = [make_head(name, rng, acl) for _ in range(ROUNDS)]
    replayed = 0
    answer = Replays.answer

    def counted(self: Replays, head: bytes) -> Pieces | None:
        nonlocal replayed
        found = answer(self, head)
        replayed += found is not None
        return found

    got: dict[bool, dict[bytes, set[bytes]]] = {True: {}, False: {}}
    for is_on in (True, False):
        monkeypatch.setattr(Replays, "answer", counted if is_on else lambda self, head: None)
        if not is_on:
            monkeypatch.setattr(FastPath, "answer", lambda self, request: None)
        async with serving(APPS[name](await make_view(), acl)) as address:
            got[is_on] = await ask_all(address, heads, 3 if is_on else 1)
    different = [head for head in heads if got[True][head] != got[False][head]]
    assert [(head, got[True][head], got[False][head]) for head in different[:2]] == []
    assert replayed > 0


async def test_replay_follows_the_node_and_the_token() -> None:
    """A replayed answer shows each change, and a revoked token reads no more."""
    view = FakeView()
    async with serving(make_app(view, acl=True)) as address:
        client = await RawClient.connect(address)
        token = token_of(Scope.NODE_READ)
        extra = f"X-Nomad-Token: {token}\r\n"
        bodies = [(await client.fetch("GET", "/v1/agent/members", extra)).body for _ in range(3)]
        assert len(set(bodies)) == 1
        view.set_status(2, Status.FAILED)
        assert (await client.fetch("GET", "/v1/agent/members", extra)).body != bodies[0]
        view.tokens.forget(token)
        assert (await client.fetch("GET", "/v1/agent/members", extra)).status == 403
        assert (await client.fetch("GET", "/v1/agent/members", extra)).status == 403


def test_replay_bounds() -> None:
    """A long head is not kept, and beyond the limit the oldest is dropped."""
    replays = Replays()

    class Ready:
        status, body = 200, b"x"

        def header_list(self) -> list[tuple[bytes, bytes]]:
            return []

    replays.keep(b"x" * (HEAD_SIZE_MAX + 1), Ready)
    assert replays.answer(b"x" * (HEAD_SIZE_MAX + 1)) is None
    for number in range(HEADS_MAX + 1):
        replays.keep(b"%d" % number, Ready)
    assert replays.answer(b"0") is None
    assert replays.answer(b"1") == (answer_bytes(200, [], b"x"),)


async def test_replay_copies_no_large_body() -> None:
    """400 clients that read a list of 3 MB at once cost the node 1.2 GB. They get the same bytes as before."""
    large, replays = Response(b"x" * (KEPT_SIZE_MAX + 1)), Replays()
    replays.keep(b"head", lambda: large)
    pieces = replays.answer(b"head")
    assert pieces is not None
    assert pieces[-1] is large.body

    async with serving(make_app(FakeView(KEPT_SIZE_MAX // 200))) as address:
        client = await RawClient.connect(address)
        first, *again = [(await client.fetch("GET", "/v1/agent/members")).body for _ in range(3)]
    assert len(first) > KEPT_SIZE_MAX
    assert again == [first, first]


async def test_replay_ignores_pieces_of_requests() -> None:
    """A head in two pieces, and one whose body follows later, are never replayed as whole requests."""
    view = FakeView()
    view.is_ready = Health(False, "not yet")  # so that /livez and /readyz have different answers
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
