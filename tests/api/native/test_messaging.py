"""The routes for user events, queries and direct messages."""

import base64
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any
from unittest.mock import AsyncMock

import pytest
import trio
import trio.testing

from shoal.api.facade.errors import Backpressure
from shoal.api.facade.tokens import Scope
from shoal.api.native import messaging
from tests.api.http_client import ADMIN, HttpResponse, RawClient, fetch, make_app, serving
from tests.api.memory_node import MemoryNode, id_of, token_of

BINARY = bytes(range(256))
ENCODED = base64.b64encode(BINARY).decode()


async def post(view: MemoryNode, path: str, **body: object) -> HttpResponse:
    return await fetch(view, "POST", f"/v1/cluster/{path}", body=json.dumps(body).encode())


@asynccontextmanager
async def streaming(view: MemoryNode, target: str) -> AsyncIterator[RawClient]:
    async with serving(make_app(view)) as address, (client := await RawClient.connect(address)).stream:
        await client.send(f"GET /v1/cluster/{target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        await client.read_until(b"retry: ")
        yield client


async def next_event(client: RawClient) -> Any:
    with trio.fail_after(10):
        await client.read_until(b"data: ")
        return json.loads(await client.read_until(b"\n"))


async def test_fired_events_are_listed_with_their_bytes() -> None:
    view = MemoryNode()
    fired = (await post(view, "user-events", name="a", payload=ENCODED)).json
    await post(view, "user-events", name="b", text="\u00e9")
    await trio.testing.wait_all_tasks_blocked()

    first, second = (await fetch(view, "GET", "/v1/cluster/user-events")).json["events"]
    assert first.items() >= (fired | {"payload": ENCODED, "sender": "n1"}).items()
    assert base64.b64decode(second["payload"]).decode() == "\u00e9"
    assert (await fetch(view, "GET", "/v1/cluster/user-events?name=a")).json["events"] == [first]
    assert (await fetch(view, "GET", "/v1/cluster/user-events?limit=1")).json["events"] == [second]


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("user-events", {"name": "a", "payload": "not base64"}),
        ("user-events", {"name": "a", "payload": "", "text": ""}),
        ("user-events", {"name": "a", "tag": {"role": "web"}}),
        ("user-events", {"name": "a", "tags": {"role": "("}}),
        ("queries", {"name": "a", "timeout": "soon"}),
        ("queries", {"name": "a", "timeout": "-1s"}),
        ("messages", {"to": ""}),
    ],
)
async def test_bad_requests_are_rejected(path: str, body: dict[str, object]) -> None:
    assert (await post(MemoryNode(), path, **body)).status == 400


async def test_backpressure_is_a_429_with_retry_after(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(view.messaging, "fire", AsyncMock(side_effect=Backpressure(1.5)))
    response = await post(view, "user-events", name="a")
    assert (response.status, response.headers["retry-after"]) == (429, "2")


async def test_stream_replays_one_name_and_all_losses() -> None:
    view = MemoryNode()
    view.user_event(2, "deploy", BINARY)
    view.user_event(2, "other", b"")
    await trio.testing.wait_all_tasks_blocked()
    async with streaming(view, "events?kind=user&name=deploy&replay=true") as client:
        view.lose_events(2, 7)
        event, lost = await next_event(client), await next_event(client)
    assert (event["sender"], event["payload"]) == ("n2", ENCODED)
    assert (lost["event"], lost["sender"], lost["count"]) == ("user-lost", "n2", 7)


@pytest.mark.parametrize(("scope", "status"), [(Scope.NODE_READ, 403), (Scope.EVENT_READ, 200)])
async def test_user_events_need_their_own_scope(scope: Scope, status: int) -> None:
    headers = {"Authorization": f"Bearer {token_of(scope)}"}
    assert (await fetch(MemoryNode(), "HEAD", "/v1/cluster/events?kind=user", headers, acl=True)).status == status


async def test_patterns_match_whole_values() -> None:
    view = MemoryNode()
    for pattern in ("1", "r1"):
        await post(view, "user-events", name=pattern, tags={"rack": pattern})
    await trio.testing.wait_all_tasks_blocked()
    assert [event["name"] for event in (await fetch(view, "GET", "/v1/cluster/user-events")).json["events"]] == ["r1"]


async def test_a_query_takes_one_response() -> None:
    view = MemoryNode()
    async with streaming(view, "queries?name=load") as client:
        view.ask(2, "load", BINARY)
        query = await next_event(client)
        assert (query["sender"], query["payload"]) == ("n2", ENCODED)
        assert [(await post(view, f"queries/{query['id']}/response", text="1")).status for _ in "12"] == [200, 404]


async def test_a_rejected_stream_leaves_no_responder(monkeypatch: pytest.MonkeyPatch) -> None:
    view = MemoryNode()
    monkeypatch.setattr(messaging, "STREAMS_MAX", 0)
    assert (await fetch(view, "GET", "/v1/cluster/queries")).status == 429
    assert not view.messaging.responders.responders


async def test_messages_wait_for_their_reader() -> None:
    view = MemoryNode()
    view.message(2, BINARY)
    async with streaming(view, "messages") as client:
        message = await next_event(client)
    assert (message["sender"], message["payload"]) == ("n2", ENCODED)


async def test_reader_that_takes_one_message_and_exits_leaves_the_others() -> None:
    view = MemoryNode()
    for number in range(3):
        view.message(2, b"%d" % number)
    for number in range(3):
        async with streaming(view, "messages") as client:
            assert base64.b64decode((await next_event(client))["payload"]) == b"%d" % number
            await trio.testing.wait_all_tasks_blocked()
        assert view.messaging.inbox.waiting_count == 2 - number


async def test_response_without_peek_ends_after_its_message() -> None:
    view = MemoryNode()
    view.message(2, b"a")
    with trio.fail_after(5):
        async with streaming(view, "messages") as client:
            await next_event(client)
            assert (await client.read_until(b"\r\n0\r\n\r\n")).endswith(b"\r\n0\r\n\r\n")


async def test_peeked_message_stays_until_it_is_acknowledged() -> None:
    view = MemoryNode()
    view.message(2, b"a")
    view.message(2, b"b")
    async with streaming(view, "messages?peek=true") as client:
        first, second = await next_event(client), await next_event(client)
        assert view.messaging.inbox.waiting_count == 2
        steps = [("requeue", 404), ("ack", 200), ("ack", 404), ("requeue", 200), ("requeue", 404), ("ack", 404)]
        for verb, status in steps:
            assert (await post(view, f"messages/{first['id']}/{verb}")).status == status
        again = await next_event(client)
    assert again["payload"] == first["payload"]
    assert again["id"] not in (first["id"], second["id"])
    assert (await post(view, "messages/first/ack")).status == 404
    assert [(await anext(view.messaging.inbox)).payload for _ in "ab"] == [b"a", b"b"]


@pytest.mark.slow
async def test_message_is_not_given_to_a_reader_that_has_disconnected() -> None:
    """The server waits a second after the end of the input, in case the client has only closed its sending half."""
    view = MemoryNode()
    async with serving(make_app(view)) as address:
        with trio.fail_after(10):
            async with (client := await RawClient.connect(address)).stream:
                await client.send(b"GET /v1/cluster/messages HTTP/1.1\r\nHost: localhost\r\n\r\n")
                await client.read_until(b"id: 0\n\n")
            await trio.testing.wait_all_tasks_blocked(0.05)
            view.message(2, b"kept")
            await trio.testing.wait_all_tasks_blocked()
    assert view.messaging.inbox.waiting_count == 1


@pytest.mark.slow
@pytest.mark.usefixtures("direct_asgi")
async def test_hypercorn_disconnects_a_half_closed_reader_and_keeps_the_message(monkeypatch):
    monkeypatch.setattr("tests.api.http_client.server", "hypercorn")
    view = MemoryNode()
    async with streaming(view, "messages") as client:
        await client.stream.send_eof()
        with trio.fail_after(10):
            assert b"data: " not in await client.read_until(b"data: ")
        await trio.testing.wait_all_tasks_blocked(0.05)
        view.message(2, BINARY)
        await trio.testing.wait_all_tasks_blocked()
    assert view.messaging.inbox.waiting_count == 1


@pytest.mark.slow
@pytest.mark.usefixtures("direct_asgi")
async def test_half_closed_reader_gets_its_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.api.http.server.connection.HALF_CLOSED_S", 20.0)
    view = MemoryNode()
    async with streaming(view, "messages") as client:
        await client.stream.send_eof()
        await trio.testing.wait_all_tasks_blocked(0.05)
        view.message(2, BINARY)
        assert (await next_event(client))["payload"] == ENCODED
    assert view.messaging.inbox.waiting_count == 0


async def test_reader_whose_token_is_revoked_takes_no_message() -> None:
    view, token = MemoryNode(), token_of(Scope.EVENT_READ)
    async with serving(make_app(view, acl=True)) as address, (client := await RawClient.connect(address)).stream:
        head = f"GET /v1/cluster/messages HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\r\n"
        await client.send(head.encode())
        await client.read_until(b"retry: ")
        assert (await fetch(view, "DELETE", f"/v1/cluster/tokens/{id_of(token)}", ADMIN)).status == 200
        view.message(2, b"kept")
        assert "reason" in await next_event(client)
    assert view.messaging.inbox.waiting_count == 1
