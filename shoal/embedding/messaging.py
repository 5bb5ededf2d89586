"""Events, queries and messages as sources for a `Feed`, shared by the asyncio and blocking interfaces."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from typing import TypeVar

from shoal.embedding.bridge import Bridge
from shoal.embedding.feed import Feed, Source
from shoal.node.messaging.responding import PendingQuery
from shoal.node.messaging.values import (
    EventsLost,
    Message,
    QueryResult,
    UserEvent,
)

S = TypeVar("S")
T = TypeVar("T")
Q = TypeVar("Q", bound="BaseQuery")


class BaseQuery:
    """A query that another member, or this one, has sent."""

    def __init__(self, engine: Bridge, query: PendingQuery) -> None:
        self._engine = engine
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


def open_events(engine: Bridge, name: str | None, replay: bool) -> Feed[UserEvent | EventsLost]:
    """Subscribe to user events."""
    return Feed(engine, lambda: Source(engine.facade.messaging.subscribe(name, replay=replay).next_batch)).wait_open()


def open_inbox(engine: Bridge) -> Feed[Message]:
    """Read the node's direct messages. Each stays in the inbox, for any reader, until the feed returns it."""

    def open_source() -> Source[Message]:
        inbox = engine.facade.messaging.messages()
        pulled_id = 0

        async def pull() -> list[Message]:
            nonlocal pulled_id
            pulled_id, message = await inbox.first()
            return [message]

        return Source(pull, claim=lambda _: inbox.remove(pulled_id) is not None)

    return Feed(engine, open_source)


def open_responder(engine: Bridge, name: str | None, wrap: Callable[[Bridge, PendingQuery], Q]) -> Feed[Q]:
    """Register a responder."""

    def open_source() -> Source[Q]:
        responder = engine.facade.messaging.respond(name)
        return one_by_one(responder, lambda query: wrap(engine, query), responder.close)

    return Feed(engine, open_source).wait_open()


def open_query(
    engine: Bridge,
    name: str,
    payload: bytes,
    nodes: Sequence[str] | None,
    tags: Mapping[str, str] | None,
    timeout_s: float | None,
) -> Feed[QueryResult]:
    """Send a query without waiting. The first read raises the error if it was rejected."""

    def open_source() -> Source[QueryResult]:
        query = engine.facade.messaging.query(name, payload, nodes=nodes, tags=tags, timeout=timeout_s)
        return one_by_one(query, lambda result: result, query.close)

    return Feed(engine, open_source, is_finite=True)


def one_by_one(
    items: AsyncIterator[S], convert: Callable[[S], T], close: Callable[[], None] = lambda: None
) -> Source[T]:
    """Return a source that pulls one item at a time."""

    async def pull() -> list[T]:
        return [convert(await anext(items))]

    return Source(pull, close)
