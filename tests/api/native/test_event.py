"""The stream of events: resuming, gaps, heartbeats, and clients that disconnect."""

import json
from collections.abc import AsyncIterator
from contextlib import aclosing
from contextlib import closing as closed
from datetime import datetime
from typing import Any

import pytest
import trio
import trio.testing

from shoal.api.facade.tokens import Scope
from shoal.api.native import event as event_module
from shoal.api.native.event import END_TEXT, HEARTBEAT_S, STREAMS_MAX, follow
from shoal.client.http import Client
from shoal.node.events import bus as bus_module
from shoal.node.events.bus import EventBus
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import Check, CheckStatus
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from tests.api.http_client import RawClient, fetch, make_app, serving
from tests.api.memory_node import MemoryNode, identity, remote_service, token_of

RING_START = 1_763_000_000_000


def _add(bus: EventBus, name: str = "member-failed") -> None:
    bus.add(1.5, Change(ChangeKind(name), identity(2).id, "n2", Address("127.0.0.1", 1), 1, Status.FAILED, 0.0))


def _always() -> bool:
    """Return True: the client may follow."""
    return True


def _parse(text: bytes) -> dict[str, str]:
    return dict(line.split(": ", 1) for line in text.decode().strip().split("\n"))


async def _take(stream: AsyncIterator[bytes], count: int) -> list[dict[str, Any]]:
    """Read `count` pieces after the first, which only sets the ID."""
    pieces: list[dict[str, Any]] = []
    async for text in stream:
        pieces += [_parse(piece) for piece in text.split(b"\n\n") if piece]
        if len(pieces) > count:
            break
    return pieces[1 : count + 1]


async def test_stream_begins_with_the_index() -> None:
    """A client can then resume even if it receives no event."""
    async with aclosing(follow(EventBus(RING_START), RING_START, trio.Event(), _always)) as stream:
        assert await anext(stream) == b"retry: 2000\nid: %d\n\n" % RING_START


async def test_stream_sends_events_after_the_index_in_order() -> None:
    bus = EventBus(RING_START)
    for name in ("member-failed", "member-leave", "member-join"):
        _add(bus, name)
    pieces = await _take(follow(bus, RING_START + 1, trio.Event(), _always), 2)
    assert [piece["event"] for piece in pieces] == ["member-leave", "member-join"]
    assert [int(piece["id"]) for piece in pieces] == [RING_START + 2, RING_START + 3]
    data = json.loads(pieces[0]["data"])
    assert (data["name"], data["index"], data["status"]) == ("n2", RING_START + 2, "failed")


async def test_stream_waits_for_events() -> None:
    bus = EventBus(RING_START)
    found: list[dict[str, Any]] = []

    async def listen() -> None:
        found.extend(await _take(follow(bus, RING_START, trio.Event(), _always), 1))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        assert found == []
        _add(bus, "member-join")
    assert found[0]["event"] == "member-join"


async def test_bursts_of_events_are_batched(autojump_clock: trio.testing.MockClock) -> None:
    """While events follow each other quickly, a stream sends them together, ten times a second."""
    bus = EventBus(RING_START)
    texts: list[tuple[float, int]] = []

    async def listen() -> None:
        async for text in follow(bus, RING_START, closing, _always):
            texts.append((round(trio.current_time() - began, 3), text.count(b"event:")))

    closing = trio.Event()
    async with trio.open_nursery() as nursery:
        began = trio.current_time()
        nursery.start_soon(listen)
        for _ in range(20):
            await trio.sleep(0.01)
            _add(bus)
        await trio.sleep(1.0)
        closing.set()
    assert [text for text in texts if text[1]] == [(0.01, 1), (0.11, 10), (0.21, 9)]


async def test_history_has_the_events_since_a_time() -> None:
    """They come oldest first, along with the time since which the history is complete."""
    view = MemoryNode(1)
    _add(view.events, "member-failed")
    _add(view.events, "member-join")
    everything = (await fetch(view, "GET", "/v1/cluster/history?since=1970-01-01T00:00:00Z")).json
    assert [event["event"] for event in everything["events"]] == ["member-failed", "member-join"]
    assert everything["events"][0]["time"] == "1970-01-01T00:00:01.500Z"
    assert datetime.fromisoformat(everything["whole_since"]).timestamp() == pytest.approx(view.started_at, abs=0.01)
    assert everything["index"] == view.events.index
    for later in ("1970-01-01T00:00:02Z", "1970-01-01T01:00:02+01:00", "1h", ""):
        assert (await fetch(view, "GET", f"/v1/cluster/history?since={later}")).json["events"] == []


async def test_history_encodes_each_event_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Encoding a full ring buffer for each client would delay the failure detector."""
    view, encoded, encode = MemoryNode(1), list[int](), event_module.event_answer
    for _ in range(100):
        _add(view.events)
    monkeypatch.setattr(event_module, "event_answer", lambda event: encoded.append(event.index) or encode(event))  # type: ignore[func-returns-value]
    for _ in range(3):
        answer = await fetch(view, "GET", "/v1/cluster/history?since=1970-01-01T00:00:00Z")
        assert len(answer.json["events"]) == 100
    assert len(encoded) == 100


@pytest.mark.parametrize("since", ["yesterday", "5", "1970-01-01T00:00:00", "9" * 99])
async def test_history_rejects_an_invalid_time(since: str) -> None:
    """`since` must be a duration or a timestamp with a time zone."""
    answer = await fetch(MemoryNode(1), "GET", f"/v1/cluster/history?since={since}")
    assert answer.status == 400
    assert "invalid time" in answer.json["error"]


async def test_stream_reports_a_gap_before_the_retained_events(monkeypatch) -> None:
    monkeypatch.setattr(bus_module, "RING_MAX", 2)
    bus = EventBus(RING_START)
    for _ in range(5):
        _add(bus)
    gap, first, second = await _take(follow(bus, RING_START + 1, trio.Event(), _always), 3)
    assert gap["event"] == "gap"
    assert "id" not in gap  # a client whose stream breaks here must see the gap again
    assert json.loads(gap["data"]) == {"since": RING_START + 1, "until": RING_START + 4}
    assert [int(first["id"]), int(second["id"])] == [RING_START + 4, RING_START + 5]


async def test_stream_from_index_zero_has_no_gap() -> None:
    bus = EventBus(RING_START)
    _add(bus)
    pieces = await _take(follow(bus, 0, trio.Event(), _always), 1)
    assert pieces[0]["event"] == "member-failed"


async def test_stream_from_a_future_index_reports_a_gap() -> None:
    """An index that this process never used is a gap, and the stream continues from now."""
    bus = EventBus(RING_START)
    found: list[dict[str, Any]] = []

    async def listen() -> None:
        found.extend(await _take(follow(bus, RING_START + 999, trio.Event(), _always), 2))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        _add(bus, "member-join")
    assert [piece["event"] for piece in found] == ["gap", "member-join"]


async def test_event_published_while_a_gap_is_sent_is_not_lost() -> None:
    bus = EventBus(RING_START)
    async with aclosing(follow(bus, RING_START + 999, trio.Event(), _always)) as stream:
        await anext(stream)
        assert b"event: gap" in await anext(stream)
        _add(bus, "member-join")
        assert b"event: member-join" in await anext(stream)


async def test_stream_sends_a_comment_only_at_each_heartbeat(autojump_clock: trio.testing.MockClock) -> None:
    async with aclosing(follow(EventBus(RING_START), RING_START, trio.Event(), _always)) as stream:
        await anext(stream)
        began = trio.current_time()
        assert await anext(stream) == b":\n\n"
        assert trio.current_time() - began == HEARTBEAT_S


async def test_stream_ends_when_access_is_lost(autojump_clock: trio.testing.MockClock) -> None:
    """The token is checked before each event and heartbeat, and an `end` event is sent last."""
    bus, rights = EventBus(RING_START), [True, False]
    _add(bus)
    pieces = [text async for text in follow(bus, RING_START, trio.Event(), lambda: rights.pop(0))]
    assert [_parse(text).get("event") for text in pieces] == [None, "member-failed", "end"]
    rights = [True, False, False]
    *_, last = [text async for text in follow(EventBus(RING_START), RING_START, trio.Event(), lambda: rights.pop(0))]
    assert last == END_TEXT
    assert json.loads(_parse(last)["data"]) == {"reason": "the token no longer grants access to this stream"}


async def test_stream_ends_on_shutdown() -> None:
    closing = trio.Event()
    pieces: list[bytes] = []

    async def listen() -> None:
        async for text in follow(EventBus(RING_START), RING_START, closing, _always):
            pieces.append(text)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        closing.set()
    assert len(pieces) == 2


@pytest.mark.parametrize("index", ["-1", "x", "1.5", "9" * 40])
async def test_malformed_index_returns_400(index: str) -> None:
    for target, headers in ((f"?index={index}", {}), ("", {"Last-Event-ID": index})):
        answer = await fetch(MemoryNode(1), "GET", f"/v1/cluster/events{target}", headers)
        assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")


async def _open_stream(client: RawClient, extra: str = "", query: str = "") -> bytes:
    await client.send(f"GET /v1/cluster/events{query} HTTP/1.1\r\nHost: localhost\r\n{extra}\r\n".encode())
    return await client.read_until(b"\r\n\r\n")


@pytest.mark.slow
async def test_events_are_streamed_over_a_socket() -> None:
    """The larger of `index` and Last-Event-ID applies."""
    view = MemoryNode(1)
    start = view.events.index
    for _ in range(3):
        _add(view.events)
    async with serving(make_app(view)) as address:
        client = await RawClient.connect(address)
        head = await _open_stream(client, f"Last-Event-ID: {start + 2}\r\n", f"?index={start}")
        assert b"text/event-stream" in head
        assert f"id: {start + 2}\n".encode() in await client.read_until(b"\n\n")
        assert f"id: {start + 3}\n".encode() in await client.read_until(b"\n\n")
        _add(view.events, "member-reap")
        assert b"event: member-reap" in await client.read_until(b"\n\n")


@pytest.mark.slow
async def test_streams_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stream beyond the limit is rejected until a client disconnects; other requests are served meanwhile."""
    monkeypatch.setattr(event_module, "STREAMS_MAX", 2)
    view = MemoryNode(1)
    async with serving(make_app(view)) as address:
        clients = [await RawClient.connect(address) for _ in range(2)]
        for client in clients:
            await _open_stream(client)
            await client.read_until(b"\n\n")
        third = await RawClient.connect(address)
        assert (await third.fetch("GET", "/v1/cluster/events")).status == 429
        await clients[0].stream.aclose()
        with trio.fail_after(10):
            while await _is_refused(address):
                await trio.testing.wait_all_tasks_blocked()


async def _is_refused(address: Any) -> bool:
    client = await RawClient.connect(address)
    head = await _open_stream(client)
    await client.stream.aclose()
    return b" 429 " in head


@pytest.mark.slow
async def test_streams_do_not_hold_request_slots() -> None:
    assert STREAMS_MAX > 64
    view = MemoryNode(1)
    app = make_app(view)
    async with serving(app) as address:
        clients = []
        for _ in range(STREAMS_MAX):
            client = await RawClient.connect(address)
            await _open_stream(client)
            await client.read_until(b"\n\n")
            clients.append(client)
        turns = app.runner._slots
        assert turns.value == 64
        for client in clients:
            await client.stream.aclose()


async def test_service_and_check_events_are_opt_in(nursery) -> None:
    """The client gets the kinds that it selects, in order. The default stream and the history show only members."""
    view = MemoryNode()
    nursery.start_soon(view.node.catalog.run)
    await trio.testing.wait_all_tasks_blocked()
    start = view.events.last_index(frozenset(bus_module.EventKind))
    for change in (
        lambda: view.add_remote("n2", remote_service("web-1", "web", ("v1",), 80)),
        lambda: view.add_remote("n2", None, Check("up", "Up", CheckStatus.WARNING, output="slow", service_id="web-1")),
        lambda: view.set_status(3, Status.SUSPECT),
        lambda: view.remove_remote("n2", service_id="web-1"),
    ):
        change()
        await trio.testing.wait_all_tasks_blocked()

    def read(address, count, **kinds):
        with closed(Client(f"http://{address}").watch(start, **kinds)) as events:
            return [next(events).change for _ in range(count)]

    async with serving(make_app(view)) as address:
        everything = await trio.to_thread.run_sync(lambda: read(address, 4, kinds=["member", "service,check"]))
        assert await trio.to_thread.run_sync(read, address, 1) == everything[2:3]
    registered, check, *_ = everything
    names = ["service-register", "check-status", "member-suspect", "service-deregister"]
    assert [event["event"] for event in everything] == names
    assert registered.items() >= {"node": "n2", "service": "web", "service_id": "web-1", "port": 80}.items()
    assert check.items() >= {"service": "web", "check_id": "up", "previous": None}.items()
    assert check["status"] is CheckStatus.WARNING
    history = (await fetch(view, "GET", "/v1/cluster/history")).json["events"]
    assert {event["event"] for event in history} == {"member-join", "member-suspect"}


@pytest.mark.parametrize(
    ("scope", "kind", "status"),
    [
        (Scope.NODE_READ, "member", 200),
        (Scope.NODE_READ, "member,check", 403),
        (Scope.SERVICE_READ, "service&kind=check", 200),
        (Scope.SERVICE_READ, "member,service", 403),
        (Scope.ADMIN, "services", 400),
        (Scope.ADMIN, "", 400),
    ],
)
async def test_each_kind_needs_its_scope(scope, kind, status) -> None:
    """Member events need node:read, and service and check events need service:read. An unknown kind is 400."""
    headers = {"Authorization": f"Bearer {token_of(scope)}"}
    assert (await fetch(MemoryNode(1), "HEAD", f"/v1/cluster/events?kind={kind}", headers, acl=True)).status == status
