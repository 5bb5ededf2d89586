"""Events, queries and messages as sources for a `Feed`, shared by the asyncio and blocking interfaces.

A subscriber or responder gets everything that reaches the node after the call that creates it. A blocking call waits
until the node has opened the feed. An asyncio call must not wait, and a busy node may read a packet before it runs
the queued call. The node therefore opens all pending feeds before it delivers an event or a query.
"""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from shoal.embedding.bridge import Bridge
from shoal.embedding.feed import Feed, Source
from shoal.node.arguments import as_text
from shoal.node.messaging.responding import RESPONDERS_MAX, PendingQuery
from shoal.node.messaging.values import (
    EventsLost,
    Message,
    QueryResult,
    TooManyQueries,
    UserEvent,
)
from shoal.protocol.swim.values import event
from shoal.protocol.swim.values.delivery import QueryReceived

DELIVERIES = (event.EventsDelivered, event.EventsLost, QueryReceived)
"""The effects that a subscriber or a responder must not miss."""

_pending_feeds: dict[Feed[Any], Bridge] = {}
"""The feeds that programs already hold and their nodes have yet to open. Threads share it, so iterate over a copy."""


class BaseQuery:
    """A query that another member, or this one, has sent."""

    def __init__(self, engine: Bridge, query: PendingQuery) -> None:
        self._bridge = engine  # the parameter's name is public, as part of the signature of `shoal.aio.Query`
        self._query = query
        self.name: str = query.name
        self.payload: bytes = query.payload
        self.sender: str = query.sender
        """The name of the member that sent it."""
        self.sender_id: str = query.sender_id
        self.ltime: int = query.ltime
        """Its Lamport time."""

    def __repr__(self) -> str:
        return f"<Query {self.name!r} from {self.sender}, {len(self.payload)} bytes>"


def open_events(bridge: Bridge, name: str | None, replay: bool, *, wait: bool = True) -> Feed[UserEvent | EventsLost]:
    """Subscribe to user events. With `wait`, block until the node has done so."""
    _check_call(bridge, name)
    feed = Feed(bridge, lambda: Source(bridge.facade.messaging.subscribe(name, replay=replay).next_batch))
    return feed.wait_open() if wait else _open_before_deliveries(bridge, feed)


def open_inbox(bridge: Bridge) -> Feed[Message]:
    """Read the node's direct messages. Each stays in the inbox, for any reader, until the feed returns it."""

    def open_source() -> Source[Message]:
        inbox = bridge.facade.messaging.messages()
        pulled_id = 0

        async def pull() -> list[Message]:
            nonlocal pulled_id
            pulled_id, message = await inbox.first()
            await inbox.release(pulled_id)
            return [message]

        return Source(pull, claim=lambda _: inbox.claim(pulled_id) is not None)

    return Feed(bridge, open_source)


def open_responder[Q: BaseQuery](
    bridge: Bridge, name: str | None, wrap: Callable[[Bridge, PendingQuery], Q], *, wait: bool = True
) -> Feed[Q]:
    """Register a responder. With `wait`, block until the node has done so."""

    def open_source() -> Source[Q]:
        responder = bridge.facade.messaging.respond(name)
        return one_by_one(responder, lambda query: wrap(bridge, query), responder.close)

    def open_after_pending() -> Source[Q]:
        _open_pending_feeds(bridge)  # so that the limit rejects this call, and not one that has already returned
        return open_source()

    _check_call(bridge, name)
    pending_count = len(_pending_feeds_of(bridge))  # read first, so that a feed that opens meanwhile is not missed
    open_count = len(bridge.facade.messaging.responders.responders)
    may_be_rejected = pending_count + open_count >= RESPONDERS_MAX  # only the node can tell, and the call has to raise
    if wait or may_be_rejected:
        return Feed(bridge, open_after_pending).wait_open()
    return _open_before_deliveries(bridge, Feed(bridge, open_source))


def open_query(
    bridge: Bridge,
    name: str,
    payload: bytes,
    nodes: Sequence[str] | None,
    tags: Mapping[str, str] | None,
    timeout_s: float | None,
) -> Feed[QueryResult]:
    """Send a query without waiting. The first read raises the error if it was rejected."""

    def open_source() -> Source[QueryResult]:
        query = bridge.facade.messaging.query(name, payload, nodes=nodes, tags=tags, timeout=timeout_s)
        return one_by_one(query, lambda result: result, query.close)

    return Feed(bridge, open_source, is_finite=True)


def one_by_one[S, T](
    items: AsyncIterator[S], convert: Callable[[S], T], close: Callable[[], None] = lambda: None
) -> Source[T]:
    """Return a source that pulls one item at a time."""

    async def pull() -> list[T]:
        return [convert(await anext(items))]

    return Source(pull, close)


def _check_call(bridge: Bridge, name: str | None) -> None:
    bridge.check()
    if name is not None:
        as_text("a name", name)


def _pending_feeds_of(bridge: Bridge) -> list[Feed[Any]]:
    return [feed for feed, owner in _pending_feeds.copy().items() if owner is bridge]


def _open_pending_feeds(bridge: Bridge) -> None:
    for feed in _pending_feeds_of(bridge):
        with suppress(TooManyQueries):  # the feed's own attempt reports it to the reader
            feed.open_now()


@dataclass(frozen=True, slots=True)
class _OpenPendingFeeds:
    """A handler of `DELIVERIES`. Those of one node are equal."""

    bridge: Bridge

    def __call__(self, _: object) -> None:
        _open_pending_feeds(self.bridge)


def _open_before_deliveries[T](bridge: Bridge, feed: Feed[T]) -> Feed[T]:
    """Make the node open a feed before its next delivery, without waiting for its thread."""
    _pending_feeds[feed] = bridge
    feed.on_opened(lambda: _pending_feeds.pop(feed))
    bridge.node.driver.subscribe_first(_OpenPendingFeeds(bridge), *DELIVERIES)
    return feed
