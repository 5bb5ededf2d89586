"""The stream of events: resuming, gaps, heartbeats, and clients that disconnect."""

import json
from collections.abc import AsyncIterator
from contextlib import aclosing
from typing import Any

import pytest
import trio
import trio.testing

from shoal.api.native import event as event_module
from shoal.api.native.event import END_TEXT, HEARTBEAT_S, STREAMS_MAX, follow
from tests.api.fake_view import RING_START, FakeView
from tests.api.http_client import RawClient, fetch, make_app, serving


def _always() -> bool:
    """Return True: the client may follow."""
    return True


def _parse(text: bytes) -> dict[str, str]:
    return dict(line.split(": ", 1) for line in text.decode().strip().split("\n"))


async def _take(stream: AsyncIterator[bytes], count: int) -> list[dict[str, Any]]:
    """Read `count` pieces after the first, which only sets the id."""
    pieces: list[dict[str, Any]] = []
    async for text in stream:
        pieces += [_parse(piece) for piece in text.split(b"\n\n") if piece]
        if len(pieces) > count:
            break
    return pieces[1 : count + 1]


async def test_follow_begins_with_index() -> None:
    """The first piece has the index, so that a client that gets no event can resume."""
    async with aclosing(follow(FakeView(), RING_START, trio.Event(), _always)) as stream:  # type: ignore[type-var]
        assert await anext(stream) == b"retry: 2000\nid: %d\n\n" % RING_START


async def test_follow_sends_events_after_index() -> None:
    """Only events above the index are sent, in order, each with its id."""
    view = FakeView()
    for name in ("member-failed", "member-leave", "member-join"):
        view.add_event(name)
    pieces = await _take(follow(view, RING_START + 1, trio.Event(), _always), 2)
    assert [piece["event"] for piece in pieces] == ["member-leave", "member-join"]
    assert [int(piece["id"]) for piece in pieces] == [RING_START + 2, RING_START + 3]
    data = json.loads(pieces[0]["data"])
    assert (data["name"], data["index"], data["status"]) == ("n2", RING_START + 2, "failed")


async def test_follow_waits_for_events() -> None:
    """An event that happens while the client waits is sent to it."""
    view = FakeView()
    found: list[dict[str, Any]] = []

    async def listen() -> None:
        found.extend(await _take(follow(view, RING_START, trio.Event(), _always), 1))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        assert found == []
        view.add_event("member-join")
    assert found[0]["event"] == "member-join"


async def test_many_events_go_out_together(autojump_clock: trio.testing.MockClock) -> None:
    """While events follow each other quickly, a stream sends them together, ten times a second."""
    view = FakeView()
    texts: list[tuple[float, int]] = []

    async def listen() -> None:
        async for text in follow(view, RING_START, closing, _always):
            texts.append((round(trio.current_time() - began, 3), text.count(b"event:")))

    closing = trio.Event()
    async with trio.open_nursery() as nursery:
        began = trio.current_time()
        nursery.start_soon(listen)
        for _ in range(20):
            await trio.sleep(0.01)
            view.add_event()
        await trio.sleep(1.0)
        closing.set()
    assert [text for text in texts if text[1]] == [(0.01, 1), (0.11, 10), (0.21, 9)]


async def test_history_has_the_events_since_a_time() -> None:
    """History lists the events that are held since a time, the oldest first, and since when none is missing."""
    view = FakeView()
    view.add_event("member-failed")
    view.add_event("member-join")
    everything = (await fetch(view, "GET", "/v1/cluster/history?since=1970-01-01T00:00:00Z")).json
    assert [event["event"] for event in everything["events"]] == ["member-failed", "member-join"]
    assert everything["events"][0]["time"] == "1970-01-01T00:00:01.500Z"
    assert everything["whole_since"] == "2025-11-13T02:13:20.000Z"
    assert everything["index"] == view.event_index
    for later in ("1970-01-01T00:00:02Z", "1970-01-01T01:00:02+01:00", "1h", ""):
        assert (await fetch(view, "GET", f"/v1/cluster/history?since={later}")).json["events"] == []


async def test_history_encodes_each_event_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """What many clients read is encoded once: to encode a full ring for each would hold the detector up."""
    view, encoded, encode = FakeView(), list[int](), event_module.event_answer
    for _ in range(100):
        view.add_event()
    monkeypatch.setattr(event_module, "event_answer", lambda event: encoded.append(event.index) or encode(event))  # type: ignore[func-returns-value]
    for _ in range(3):
        answer = await fetch(view, "GET", "/v1/cluster/history?since=1970-01-01T00:00:00Z")
        assert len(answer.json["events"]) == 100
    assert len(encoded) == 100


@pytest.mark.parametrize("since", ["yesterday", "5", "1970-01-01T00:00:00", "9" * 99])
async def test_history_refuses_what_is_no_time(since: str) -> None:
    """What is neither a duration nor a time with its zone is refused in one sentence."""
    answer = await fetch(FakeView(), "GET", f"/v1/cluster/history?since={since}")
    assert answer.status == 400
    assert "is no time" in answer.json["error"]


async def test_follow_sends_gap() -> None:
    """When the ring has moved on, a gap is sent before the events that are still held."""
    view = FakeView()
    for _ in range(5):
        view.add_event()
    view.forget_events(3)
    gap, first, second = await _take(follow(view, RING_START + 1, trio.Event(), _always), 3)
    assert gap["event"] == "gap"
    assert "id" not in gap  # a client whose stream breaks here must meet the gap again
    assert json.loads(gap["data"]) == {"since": RING_START + 1, "until": RING_START + 4}
    assert [int(first["id"]), int(second["id"])] == [RING_START + 4, RING_START + 5]


async def test_follow_from_nothing_is_no_gap() -> None:
    """Index 0 selects all events that are held, without a gap."""
    view = FakeView()
    view.add_event()
    pieces = await _take(follow(view, 0, trio.Event(), _always), 1)
    assert pieces[0]["event"] == "member-failed"


async def test_follow_index_of_the_future() -> None:
    """An index that this process never used is a gap, and the stream continues from now."""
    view = FakeView()
    found: list[dict[str, Any]] = []

    async def listen() -> None:
        found.extend(await _take(follow(view, RING_START + 999, trio.Event(), _always), 2))

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        view.add_event("member-join")
    assert [piece["event"] for piece in found] == ["gap", "member-join"]


async def test_event_that_comes_during_a_gap_is_sent() -> None:
    """An event that comes while the client takes the gap of an empty ring is the next one."""
    view = FakeView()
    async with aclosing(follow(view, RING_START + 999, trio.Event(), _always)) as stream:  # type: ignore[type-var]
        await anext(stream)
        assert b"event: gap" in await anext(stream)
        view.add_event("member-join")
        assert b"event: member-join" in await anext(stream)


async def test_follow_heartbeat(autojump_clock: trio.testing.MockClock) -> None:
    """A comment is sent at each heartbeat, and only then."""
    async with aclosing(follow(FakeView(), RING_START, trio.Event(), _always)) as stream:  # type: ignore[type-var]
        await anext(stream)
        began = trio.current_time()
        assert await anext(stream) == b":\n\n"
        assert trio.current_time() - began == HEARTBEAT_S


async def test_follow_ends_with_its_right(autojump_clock: trio.testing.MockClock) -> None:
    """The right is checked before each event and heartbeat; when it has ended, an `end` event is sent last."""
    view, rights = FakeView(), [True, False]
    view.add_event()
    pieces = [text async for text in follow(view, RING_START, trio.Event(), lambda: rights.pop(0))]
    assert [_parse(text).get("event") for text in pieces] == [None, "member-failed", "end"]
    rights = [True, False, False]
    *_, last = [text async for text in follow(FakeView(), RING_START, trio.Event(), lambda: rights.pop(0))]
    assert last == END_TEXT
    assert json.loads(_parse(last)["data"]) == {"reason": "the right to follow has ended"}


async def test_follow_ends_with_server() -> None:
    """A stream that waits ends with the server."""
    closing = trio.Event()
    pieces: list[bytes] = []

    async def listen() -> None:
        async for text in follow(FakeView(), RING_START, closing, _always):
            pieces.append(text)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(listen)
        await trio.testing.wait_all_tasks_blocked()
        closing.set()
    assert len(pieces) == 2


@pytest.mark.parametrize("index", ["-1", "x", "1.5", "9" * 40])
async def test_events_bad_index(index: str) -> None:
    """A malformed index is 400, in the query and in the header."""
    for target, headers in ((f"?index={index}", {}), ("", {"Last-Event-ID": index})):
        answer = await fetch(FakeView(), "GET", f"/v1/cluster/events{target}", headers)
        assert (answer.status, answer.json["code"]) == (400, "INVALID_REQUEST")


async def _open_stream(client: RawClient, extra: str = "", query: str = "") -> bytes:
    await client.send(f"GET /v1/cluster/events{query} HTTP/1.1\r\nHost: localhost\r\n{extra}\r\n".encode())
    return await client.read_until(b"\r\n\r\n")


async def test_events_served() -> None:
    """Over a socket the larger of index and Last-Event-ID counts, and events are sent as they happen."""
    view = FakeView()
    for _ in range(3):
        view.add_event()
    async with serving(make_app(view)) as address:
        client = await RawClient.connect(address)
        head = await _open_stream(client, f"Last-Event-ID: {RING_START + 2}\r\n", f"?index={RING_START}")
        assert b"text/event-stream" in head
        assert f"id: {RING_START + 2}\n".encode() in await client.read_until(b"\n\n")
        assert f"id: {RING_START + 3}\n".encode() in await client.read_until(b"\n\n")
        view.add_event("member-reap")
        assert b"event: member-reap" in await client.read_until(b"\n\n")


async def test_events_streams_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """A stream beyond the limit is refused until a client disconnects; other requests are served meanwhile."""
    monkeypatch.setattr(event_module, "STREAMS_MAX", 2)
    view = FakeView()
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


async def test_events_do_not_hold_turns() -> None:
    """Streams release their slot, so more than there are slots do not block other requests."""
    assert STREAMS_MAX > 64
    view = FakeView()
    app = make_app(view)
    async with serving(app) as address:
        clients = []
        for _ in range(STREAMS_MAX):
            client = await RawClient.connect(address)
            await _open_stream(client)
            await client.read_until(b"\n\n")
            clients.append(client)
        turns = app._slots  # type: ignore[attr-defined]
        assert turns.value == 64
        for client in clients:
            await client.stream.aclose()
