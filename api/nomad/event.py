"""Nomad's /v1/event/stream for the Service and Node topics: one JSON object per line.

    {}
    {"Index":1763690400012,"Events":[{"Topic":"Service","Type":"ServiceRegistration","Key":"...",...}]}

An empty object is a heartbeat. As in Nomad, a stream starts with the buffered events at or above `?index=`, and a
reader that falls behind the buffer is disconnected. Other topics are accepted and have no events.
"""

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final

import msgspec
import trio

from shoal.api.facade import Facade
from shoal.api.facade.tokens import Scope
from shoal.api.http.auth import Access
from shoal.api.http.blocking import require_sync
from shoal.api.http.encoding import encode_json
from shoal.api.http.handlers import Handlers
from shoal.api.http.operation import Parameter, operation
from shoal.api.http.pipeline import OpenStreams, RequestCounter, wait_unless_closing
from shoal.api.http.request import QueryParameters, Request, parse_field, parse_index
from shoal.api.http.responses import JSON_TYPE, Response, quote_input
from shoal.api.nomad.answers import NomadEvents
from shoal.api.nomad.event_buffer import NODE, SERVICE, Batch, Entry, EventBuffer
from shoal.api.nomad.member import check_region
from shoal.api.nomad.service import NAMESPACE, NAMESPACE_ANY
from shoal.api.openapi.parameters import OF_REGION, ONE_NAMESPACE, Index
from shoal.node.runtime.scheduler import yield_if_busy
from shoal.protocol.error import InvalidRequest

STREAMS_MAX: Final = 256
"""Open streams. Each holds a connection and a task that wakes at every change."""
PACE_S: Final = 0.1
"""Pause between two refreshes by one stream, so that a burst of changes becomes one batch."""
BATCH_MAX: Final = 128
"""Events per line."""
HEARTBEAT_S: Final = 10.0
"""As in Nomad."""
HEARTBEAT: Final = b"{}\n"
ANY: Final = "*"

TOPIC: Final = Parameter(
    "topic",
    "`Service` or `Node`, optionally with an ID or a service name: `Service:web`. Repeatable; the default is all. "
    "`Service` requires service:read, `Node` requires node:read, and anything else requires both.",
    list[str],
)
START_INDEX: Final = Parameter("index", "Start with the buffered events at or above this index.", Index)


class Subscription(msgspec.Struct, frozen=True):
    """The events that one client asked for."""

    topics: frozenset[tuple[str, str]]
    """Pairs of a topic and a key; either may be `*`."""
    namespace: str
    region: str

    @classmethod
    def read(cls, query: QueryParameters) -> Subscription:
        """Read the parameters.

        Raises:
            InvalidRequest: a topic is malformed.
        """
        topics = frozenset(map(_parse_topic, query.every("topic") or (ANY,)))
        return cls(topics, query.first("namespace") or NAMESPACE, query.text("region"))

    @property
    def scopes(self) -> Sequence[Scope]:
        """The scopes that its topics require."""
        names = {topic for topic, _ in self.topics}
        return [scope for scope, other in ((Scope.SERVICE_READ, NODE), (Scope.NODE_READ, SERVICE)) if names != {other}]

    def wants(self, entry: Entry) -> bool:
        """Return whether an event matches. Node events belong to every namespace."""
        event = entry.event
        if event["Namespace"] and self.namespace not in (event["Namespace"], NAMESPACE_ANY):
            return False
        if self.region and entry.region not in ("", self.region):
            return False
        keys = (ANY, event["Key"], *(event["FilterKeys"] or ()))
        return any((topic, key) in self.topics for topic in (ANY, event["Topic"]) for key in keys)


def _parse_topic(text: str) -> tuple[str, str]:
    topic, colon, key = text.partition(":")
    if ":" in key:
        raise InvalidRequest(f"Invalid topic query: {quote_input(text)} is neither TOPIC nor TOPIC:KEY")
    return topic, key if colon else ANY


def _scopes(request: Request) -> Sequence[Scope]:
    return Subscription.read(request.query()).scopes


class NomadEventStreams(Handlers):
    """The event streams of one app."""

    def __init__(self, facade: Facade, access: Access, counter: RequestCounter) -> None:
        super().__init__(facade, access)
        self._buffer = EventBuffer(facade)
        self._streams = OpenStreams("event", counter)

    @operation(Scope.SERVICE_READ, TOPIC, START_INDEX, ONE_NAMESPACE, OF_REGION, answer=NomadEvents, scopes=_scopes)
    async def open(self, request: Request) -> Response:
        """Stream the changes of services and nodes, one JSON object per line."""
        query = request.query()
        subscription = Subscription.read(query)
        index = parse_field("Unable to parse index", parse_index, query.first("index") or "0")
        query.check_options()
        require_sync(request, self._facade.catalog)
        check_region(self._facade, query)
        closing = request.closing
        scopes = subscription.scopes

        def may_continue() -> bool:
            has_ended = closing.is_set() or not self._facade.catalog.completeness.is_readable
            return not has_ended and self._access.allows(request, *scopes)

        body = self._follow(subscription, index, closing, may_continue)
        return self._streams.respond(body, JSON_TYPE, STREAMS_MAX)

    async def _follow(
        self, subscription: Subscription, index: int, closing: trio.Event, may_continue: Callable[[], bool]
    ) -> AsyncIterator[bytes]:
        buffer = self._buffer
        await buffer.refresh()
        number = buffer.find(index)
        heartbeat_at = trio.current_time()
        while may_continue() and not buffer.has_dropped(number):
            if trio.current_time() >= heartbeat_at:
                heartbeat_at = trio.current_time() + HEARTBEAT_S
                yield HEARTBEAT
            elif (batch := buffer.get(number)) is not None:
                number += 1
                for start in range(0, len(batch.entries), BATCH_MAX):
                    await yield_if_busy()
                    if line := _line(subscription, batch, start):
                        yield line
            else:
                await wait_unless_closing(trio.sleep_forever, closing, PACE_S)
                left_s = max(0.0, heartbeat_at - trio.current_time())
                if await wait_unless_closing(partial(buffer.wait, number), closing, left_s):
                    await buffer.refresh()


def _line(subscription: Subscription, batch: Batch, start: int) -> bytes:
    """Encode the matching events among `BATCH_MAX` of a batch; empty if there are none."""
    events = [entry.event for entry in batch.entries[start : start + BATCH_MAX] if subscription.wants(entry)]
    return encode_json(NomadEvents(Index=batch.catalog_index, Events=events)) + b"\n" if events else b""
