"""The `stream` and `respond` commands.

A stream has no queue of its own: it reads the node's event history as fast as its client reads the socket. A client
that falls behind the history is disconnected, because the protocol cannot tell it what it has missed.
"""

from contextlib import ExitStack
from typing import Final

import trio

from shoal.api.facade import Facade
from shoal.api.facade.messaging import PendingQuery, Responder, Subscription, UserEvent
from shoal.api.facade.serf_events import MemberFeed, parse_selector
from shoal.api.serf.cluster import Rejected, member_record
from shoal.api.serf.connection import Connection, Disconnect
from shoal.api.serf.framing import Record

PENDING_QUERIES_MAX: Final = 4_096
"""Queries per connection that `respond` can refer to. The oldest is declined to make way for a new one."""
FILTER_ITEMS_MAX: Final = 16_384
"""Every event is compared with each item of a stream's filter. A request could hold 500,000."""
REPLAY_POLLS: Final = 20
REPLAY_POLL_S: Final = 0.5
"""A node fetches the cluster's earlier events in the background after it joins, so a replay keeps looking for them."""


class PendingQueries:
    """The queries that one connection has been shown, numbered from 1."""

    def __init__(self) -> None:
        self._queries: dict[int, PendingQuery] = {}
        self._last_id = 0

    def add(self, query: PendingQuery) -> int:
        """Remember a query, and return its number."""
        while self._queries:
            id, oldest = next(iter(self._queries.items()))
            if oldest.remaining_s and len(self._queries) < PENDING_QUERIES_MAX:
                break
            self._queries.pop(id).decline()
        self._last_id += 1
        self._queries[self._last_id] = query
        return self._last_id

    def respond(self, id: int, payload: bytes) -> None:
        """Respond to a query. If the payload is too large, the query stays open."""
        query = self._queries.get(id)
        if query is None or not query.remaining_s:
            raise Rejected("No pending queries matching ID")
        if not query.is_open:
            raise Rejected("failed to respond to key query: response already sent")
        query.respond(payload)


class Replays:
    """Tells the open streams of a listener about each `join` with `Replay`."""

    def __init__(self) -> None:
        self._requested = trio.Event()

    def request(self) -> None:
        """Start a replay on every open stream."""
        self._requested.set()
        self._requested = trio.Event()

    def upcoming(self) -> trio.Event:
        """Return an event that the next request sets."""
        return self._requested


class EventStream:
    """Sends the events that match a filter, each one once."""

    def __init__(self, connection: Connection, seq: int, facade: Facade, filter: str) -> None:
        self._connection = connection
        self._seq = seq
        self._facade = facade
        if filter.count(",") >= FILTER_ITEMS_MAX:
            raise Rejected(f"Invalid event filter: it has more than {FILTER_ITEMS_MAX} items")
        try:
            self._selector = parse_selector(filter)
        except ValueError:
            raise Rejected("Invalid event filter") from None
        kinds = {item.kind.partition("-")[0] for item in self._selector.items}
        if not kinds <= {"*", "member", "user", "query"}:  # the RPC has no records for services and checks
            raise Rejected("Invalid event filter")
        self._wants_members = not kinds.isdisjoint(("*", "member"))

    async def run(self, queries: PendingQueries, replays: Replays, task_status: trio.TaskStatus[None]) -> None:
        """Accept the request, and send everything that happens from then on until canceled."""
        facade = self._facade
        replay = replays.upcoming()
        feed = MemberFeed(facade) if self._wants_members else None
        events = facade.messaging.subscribe_from_now() if self._selector.names("user") else None
        with ExitStack() as stack:
            responder = stack.enter_context(facade.messaging.respond()) if self._selector.names("query") else None
            await self._connection.begin_stream(self._seq, task_status)
            async with trio.open_nursery() as nursery:
                if feed is not None:
                    nursery.start_soon(self._send_member_events, feed)
                if events is not None:
                    nursery.start_soon(self._send_user_events, events)
                    nursery.start_soon(self._send_replays, replays, replay)
                if responder is not None:
                    nursery.start_soon(self._send_queries, responder, queries)

    async def _send_member_events(self, feed: MemberFeed) -> None:
        while True:
            for event in await feed.next_batch():
                if self._selector.count(event.kind):
                    members = [member_record(member, member.serf_status.value) for member in event.members]
                    await self._send({"Event": event.kind, "Members": members})

    async def _send_user_events(self, events: Subscription) -> None:
        async for item in events:
            if isinstance(item, UserEvent):
                await self._send_user_event(item)
            elif not item.sender:  # otherwise the node never got the events, and has logged that
                raise Disconnect(f"the client reads too slowly and has missed {item.count} events")

    async def _send_replays(self, replays: Replays, requested: trio.Event) -> None:
        sent: set[str] = set()
        while True:
            await requested.wait()
            requested = replays.upcoming()
            for _ in range(REPLAY_POLLS):
                earlier = self._facade.messaging.earlier()
                for event in earlier:
                    if event.id not in sent:
                        await self._send_user_event(event)
                sent = {event.id for event in earlier}
                await trio.sleep(REPLAY_POLL_S)

    async def _send_user_event(self, event: UserEvent) -> None:
        if self._selector.count("user", event.name):
            await self._send({"Event": "user", **_content(event), "Coalesce": event.coalesce})

    async def _send_queries(self, responder: Responder, queries: PendingQueries) -> None:
        async for query in responder:
            if self._selector.count("query", query.name):
                await self._send({"Event": "query", "ID": queries.add(query), **_content(query)})
            else:
                query.decline()

    async def _send(self, record: Record) -> None:
        await self._connection.send(self._seq, record)


def _content(item: UserEvent | PendingQuery) -> Record:
    return {"LTime": item.ltime, "Name": item.name, "Payload": item.payload or None}
