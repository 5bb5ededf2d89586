"""Changes of the member list as server-sent events.

    id: 1763690400012
    event: member-failed
    data: {"index": 1763690400012, "event": "member-failed", "id": "01J...", "name": "n3", ...}

A client resumes with `?index=N` or the header Last-Event-ID, of which the larger counts; without either it gets the
events from now on, with 0 all that are still held. Where events between are lost, a `gap` is sent first, and the client
reads the whole list again. A comment every `HEARTBEAT_S` shows that the connection is alive. Where the client's right
ends (its token is revoked, or expires), an `end` is sent last.
"""

import time
from collections.abc import AsyncIterator, Callable
from datetime import datetime
from functools import lru_cache, partial
from typing import Final

import trio
from msgspec import Raw

from shoal.api.facade import Facade
from shoal.api.facade.events import Event
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.encoding import JsonList, JsonObject, encode_json, format_moment
from shoal.api.http.pipeline import GET_HEAD, HttpApp, RequestCounter, wait_unless_closing
from shoal.api.http.request import Request, parse_index
from shoal.api.http.responses import OpenStreams, Response, quote_input, write_response
from shoal.api.native.answers import EventAnswer, HistoryAnswer
from shoal.api.openapi.operation import operation
from shoal.api.openapi.parameters import EVENTS_INDEX, PRETTY, SINCE
from shoal.protocol.catalog.duration import SECOND, parse_duration
from shoal.protocol.error import InvalidRequest
from shoal.scheduler import Steps

EVENTS_TYPE: Final = "text/event-stream"
HISTORY_PATH: Final = "/v1/cluster/history"
STREAMS_MAX: Final = 256
"""Each is a connection, and a task that wakes at every event: half of the connections that a listener has."""
PACE_S: Final = 0.1
"""Between two sends on one stream: many events go out together, and 256 readers cost 2,560 sends a second at most."""
TEXTS_MAX: Final = 4_096
"""Events whose JSON is kept: as many as a node holds, as all streams and histories have the same."""
BATCH_MAX: Final = 128
"""Events read from the ring at once: a slow client holds no more than these."""
HEARTBEAT_S: Final = 15.0
"""Proxies cut quiet connections after 30 s or 60 s."""

END_TEXT: Final = b'event: end\ndata: {"reason": "the right to follow has ended"}\n\n'


def add_event_routes(app: HttpApp, view: Facade, access: Access, counter: RequestCounter) -> None:
    """Add /v1/cluster/events, and /v1/cluster/history for the same events as a list."""
    streams = EventStreams(view, access, counter)
    app.add_routes([("/v1/cluster/events", GET_HEAD, streams.open)])

    @operation(Scope.NODE_READ, SINCE, PRETTY, answer=HistoryAnswer)
    def history(request: Request) -> Steps[Response]:
        """List recent membership changes, by default for the last hour. The node retains about 4,000."""
        access.require(Scope.NODE_READ, request)
        query = request.query()
        found = view.history(read_moment(query.first("since") or "1h"))
        events = JsonList(Raw(_event_json(event)) for event in found.events)
        fields = {"whole_since": format_moment(found.whole_since), "index": view.event_index, "events": events}
        return write_response(JsonObject(fields.items()), query.is_pretty)

    app.add_routes([(HISTORY_PATH, GET_HEAD, history)])


def read_moment(text: str) -> float:
    """Return a time in unix seconds; it is written as in RFC 3339, or as how long ago: `90s`, `15m`, `1h30m`.

    Raises:
        InvalidRequest: it is neither, or a time without its zone.
    """
    try:
        return time.time() - parse_duration(text) / SECOND
    except ValueError:
        pass
    try:
        moment = datetime.fromisoformat(text.replace(" ", "+"))  # a plus that was not escaped
        if moment.tzinfo is not None:
            return moment.timestamp()
    except (ValueError, OverflowError):
        pass
    raise InvalidRequest(f"since: {quote_input(text)} is no time: write 2026-11-21T02:28:23Z, or 15m for how long ago")


class EventStreams:
    """The open streams of one app, counted."""

    def __init__(self, view: Facade, access: Access, counter: RequestCounter) -> None:
        self._view = view
        self._access = access
        self._counter = counter
        self._streams = OpenStreams("event")

    @operation(Scope.NODE_READ, EVENTS_INDEX, answer=EventAnswer, content_type=EVENTS_TYPE)
    async def open(self, request: Request) -> Response:
        """Stream membership changes as server-sent events."""
        self._access.require(Scope.NODE_READ, request)
        index = self._begin(request)
        if request.method == "HEAD":
            return Response(b"", 200, EVENTS_TYPE)
        body = follow(self._view, index, request.closing, self._access.follow(Scope.NODE_READ, request))
        response = self._streams.respond(body, EVENTS_TYPE, STREAMS_MAX, self._end)
        self._counter.streams += 1
        return response

    def _begin(self, request: Request) -> int:
        given = [text for text in (request.query().first("index"), request.headers().get("Last-Event-ID")) if text]
        try:
            return max((parse_index(text) for text in given), default=self._view.event_index)
        except ValueError as error:
            raise InvalidRequest(f"index: {error}") from None

    def _end(self) -> None:
        self._counter.streams -= 1


async def follow(view: Facade, index: int, closing: trio.Event, may_follow: Callable[[], bool]) -> AsyncIterator[bytes]:
    """Yield the text of the stream, from the events after `index` on, until `closing` or the end of the right."""
    yield b"retry: 2000\nid: %d\n\n" % index
    while not closing.is_set():
        if not may_follow():
            yield END_TEXT
            return
        batch = view.events_since(index, BATCH_MAX)
        if batch.gap:
            # a client that wants all events loses none before the beginning of the ring
            until = batch.events[0].index if batch.events else view.event_index
            if index > 0:
                yield _gap_text(index, until)
            index = until - bool(batch.events)  # read before the client took the gap: what came meanwhile is news
        if batch.events:
            yield b"".join(map(_event_text, batch.events))
            index = batch.events[-1].index
            with trio.move_on_after(PACE_S):
                await closing.wait()
        elif not await wait_unless_closing(partial(view.wait_for_event, index), closing, HEARTBEAT_S) and may_follow():
            yield b":\n\n"


@lru_cache(TEXTS_MAX)
def _event_json(event: Event) -> bytes:
    return encode_json(event_answer(event))


def _event_text(event: Event) -> bytes:
    return b"id: %d\nevent: %b\ndata: %b\n\n" % (event.index, event.event.encode(), _event_json(event))


def _gap_text(since: int, until: int) -> bytes:
    data = encode_json({"since": since, "until": until})
    return b"event: gap\ndata: %b\n\n" % data


def event_answer(event: Event) -> EventAnswer:
    """Return one event."""
    return {
        "index": event.index,
        "time": format_moment(event.at),
        "at": event.at,
        "event": event.event,
        "id": event.member_id,
        "name": event.name,
        "address": str(event.address),
        "incarnation": event.incarnation,
        "status": event.status,
    }
