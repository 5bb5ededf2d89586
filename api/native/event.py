"""The event stream, as server-sent events, and the recent history of member events.

    id: 1763690400012
    event: member-failed
    data: {"index": 1763690400012, "event": "member-failed", "id": "01J...", "name": "n3", ...}

A stream carries member events unless `?kind=` selects others. A client resumes with `?index=N` or `Last-Event-ID`,
whichever is larger; index 0 replays all retained events. If it has missed some, it first gets a `gap` event and should
read the current state again. When its token is revoked or expires, it gets a final `end` event.

User events (`?kind=user`) can be selected by `?name=`. Reports of lost events always pass, since their names are
unknown. `?replay=true` goes back further than index 0, to events from before this node joined or restarted.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from functools import lru_cache, partial
from typing import Final

import trio
from msgspec import Raw

from shoal.api.facade import Facade
from shoal.api.facade.events import (
    MEMBERS,
    RING_MAX,
    USER,
    ChangeKind,
    CheckChange,
    Event,
    EventBus,
    EventKind,
    EventsLost,
    Kinds,
    ServiceChange,
    UserEvent,
    check_fields,
    parse_kinds,
    service_fields,
)
from shoal.api.facade.moments import read_moment
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.dashboard_token import is_dashboard_token
from shoal.api.http.encoding import JsonList, JsonObject, encode_json, format_moment
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import operation
from shoal.api.http.pipeline import OpenStreams, RequestCounter, wait_unless_closing
from shoal.api.http.request import Request, parse_field, parse_index
from shoal.api.http.responses import Response, write_response
from shoal.api.native.answers import AnyEventAnswer, CheckEventAnswer, EventAnswer, EventHeader, HistoryAnswer
from shoal.api.native.service import maintenance_answer
from shoal.api.openapi.parameters import EVENT_KIND, EVENT_NAME, EVENTS_INDEX, PRETTY, REPLAY, SINCE
from shoal.node.runtime.host import wall_time
from shoal.node.runtime.scheduler import Steps, yield_if_busy
from shoal.protocol.error import InvalidRequest
from shoal.protocol.ulid import format_ulid

EVENTS_TYPE: Final = "text/event-stream"
STREAMS_MAX: Final = 256
"""Half of a listener's connections. Each stream is also a task that wakes for every event."""
PACE_S: Final = 0.1
"""The minimum time between writes to one stream. It batches bursts, and caps 256 readers at 2,560 writes a second."""
USER_PACE_S: Final = 0.005
"""The same after a write that had user events, which programs act on."""
BATCH_MAX: Final = 128
"""Events per write, which bounds what is buffered for a slow client."""
HEARTBEAT_S: Final = 15.0
"""The interval of keepalive comments. Proxies close idle connections after 30 or 60 s."""

SCOPES: Final = {
    EventKind.MEMBER: Scope.NODE_READ,
    EventKind.SERVICE: Scope.SERVICE_READ,
    EventKind.CHECK: Scope.SERVICE_READ,
    EventKind.USER: Scope.EVENT_READ,
}

END_TEXT: Final = b'event: end\ndata: {"reason": "the token no longer grants access to this stream"}\n\n'


def _kinds(request: Request) -> Kinds:
    return parse_kinds(request.query().every("kind") or MEMBERS)


def _scopes(request: Request) -> list[Scope]:
    return [SCOPES[kind] for kind in sorted(_kinds(request))]


def _is_new_subscriber(request: Request) -> bool:
    """After a restart, only the first subscriber to user events gets those that the node has caught up on."""
    return _kinds(request) == USER and not request.query().first("index")


class EventRoutes(Handlers):
    """The handlers for /v1/cluster/events and /v1/cluster/history."""

    def __init__(self, facade: Facade, access: Access, counter: RequestCounter) -> None:
        super().__init__(facade, access)
        self._streams = OpenStreams("event", counter)

    @operation(
        Scope.NODE_READ,
        EVENTS_INDEX,
        EVENT_KIND,
        EVENT_NAME,
        REPLAY,
        answer=EventAnswer,
        content_type=EVENTS_TYPE,
        scopes=_scopes,
        is_write=_is_new_subscriber,
    )
    async def stream(self, request: Request) -> Response:
        """Stream changes to members, services and checks, and user events, as server-sent events."""
        query = request.query()
        bus = self._facade.events
        messaging = self._facade.messaging
        kinds = _kinds(request)
        scopes = _scopes(request)
        name = query.first("name") or None
        replay = query.flag("replay")
        if replay and kinds != USER:
            raise InvalidRequest("replay requires kind=user and no other kind: use index=0 to replay other kinds")
        given = filter(None, (query.first("index"), request.headers().get("Last-Event-ID")))
        index = max((parse_field("index", parse_index, text) for text in given), default=None)
        if request.method == "HEAD":
            return Response(b"", 200, EVENTS_TYPE)
        earlier = messaging.earlier(name) if replay and index is None else ()
        if index is None:
            if kinds == USER and not is_dashboard_token(self._facade.tokens, request.token_id):
                index = messaging.start_index(name, replay=replay)
            else:
                index = bus.floor(EventKind.USER) if replay else bus.last_index(kinds)
        body = follow(
            bus,
            index,
            request.closing,
            lambda: self._access.allows(request, *scopes),
            kinds,
            name=name,
            earlier=earlier,
        )
        return self._streams.respond(body, EVENTS_TYPE, STREAMS_MAX)

    @operation(Scope.NODE_READ, SINCE, PRETTY, answer=HistoryAnswer)
    def history(self, request: Request) -> Steps[Response]:
        """List recent membership changes, by default for the last hour. The node retains about 4,000."""
        query = request.query()
        bus = self._facade.events
        events = JsonList(Raw(_event_json(event)) for event in bus.after(read_moment(query.first("since") or "1h")))
        fields = {"whole_since": format_moment(bus.whole_since()), "index": bus.index, "events": events}
        return write_response(JsonObject(fields.items()), query.is_pretty)


async def follow(
    bus: EventBus,
    index: int,
    closing: trio.Event,
    may_follow: Callable[[], bool],
    kinds: Kinds = MEMBERS,
    *,
    name: str | None = None,
    earlier: Sequence[UserEvent] = (),
) -> AsyncIterator[bytes]:
    """Yield the stream's body from `index` on, until `closing` is set or `may_follow` returns False.

    `name` selects user events. The `earlier` events come first; they are not on the bus, so they all carry `index`.
    """
    yield b"retry: 2000\nid: %d\n\n" % index
    for start in range(0, len(earlier), BATCH_MAX):
        yield b"".join(_event_text(Event(index, wall_time(), one)) for one in earlier[start : start + BATCH_MAX])
        await yield_if_busy()
    while not closing.is_set():
        if not may_follow():
            yield END_TEXT
            return
        batch = bus.since(index, BATCH_MAX, kinds)
        if batch.gap:
            since = index
            index = batch.entries[0].index if batch.entries else bus.last_index(kinds)
            if since > 0:  # index 0 asks for whatever is retained, so nothing is missing
                yield b"event: gap\ndata: %b\n\n" % encode_json({"since": since, "until": index})
        if batch.entries:
            index = batch.entries[-1].index
            yield _batch_text(batch.entries, name)
            with trio.move_on_after(_pause_after(batch.entries)):
                await closing.wait()
            continue
        is_woken = await wait_unless_closing(partial(bus.wait_above, index, kinds), closing, HEARTBEAT_S)
        if not is_woken and may_follow():
            yield b":\n\n"  # a comment, as a heartbeat


def _batch_text(events: Sequence[Event], name: str | None) -> bytes:
    """Return the events that `name` selects. If there are none, a bare ID keeps the resume position current."""
    selected = [event for event in events if _has_name(event, name)]
    text = b"".join(map(_event_text, selected))
    return text or b"id: %d\n\n" % events[-1].index


def _pause_after(events: Sequence[Event]) -> float:
    """Return the seconds for which further events accumulate before the next write."""
    has_user_events = any(isinstance(event.change, UserEvent) for event in events)
    return USER_PACE_S if has_user_events else PACE_S


def _has_name(event: Event, name: str | None) -> bool:
    return not isinstance(event.change, UserEvent) or name in (None, event.change.name)


@lru_cache(RING_MAX)
def _event_json(event: Event) -> bytes:
    return encode_json(event_answer(event))


def _event_text(event: Event) -> bytes:
    # caching user events would keep a second copy of their payloads
    data = encode_json(event_answer(event)) if isinstance(event.change, UserEvent) else _event_json(event)
    return b"id: %d\nevent: %b\ndata: %b\n\n" % (event.index, event.change.kind.value.encode(), data)


def event_answer(event: Event) -> AnyEventAnswer:
    """Serialize an event."""
    change = event.change
    kind = event.change.kind.value
    header: EventHeader = {"index": event.index, "time": format_moment(event.at)}
    if isinstance(change, UserEvent):
        return {
            **header,
            "event": "user-event",
            "id": change.id,
            "name": change.name,
            "payload": change.payload,
            "sender": change.sender,
            "sender_id": change.sender_id,
            "ltime": change.ltime,
            "coalesce": change.coalesce,
        }
    if isinstance(change, EventsLost):
        sender = change.sender
        sender_id = change.sender_id
        return {**header, "event": "user-lost", "sender": sender, "sender_id": sender_id, "count": change.count}
    if isinstance(change, ServiceChange):
        return {**header, "event": kind, **service_fields(change)}
    if isinstance(change, CheckChange):
        # mypy wants the optional "maintenance" key in one of the unpacked parts
        answer: CheckEventAnswer = {**header, "event": kind, **check_fields(change)}  # type: ignore[typeddict-item]
        if change.check.is_maintenance:
            answer["maintenance"] = maintenance_answer(change.check)
        return answer
    return {
        **header,
        "event": kind,
        "id": format_ulid(change.id),
        "name": change.name,
        "address": str(change.address),
        "incarnation": change.incarnation,
        "status": None if change.kind is ChangeKind.REAP else change.status,
    }
