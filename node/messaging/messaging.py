"""The `Messaging` class: the interface to user events, queries and direct messages."""

from collections.abc import Iterable, Mapping
from itertools import islice

from shoal.node.arguments import as_text
from shoal.node.events.bus import EventBus
from shoal.node.events.event import USER, Event, EventKind, UserEvent
from shoal.node.messaging.asking import Asker, RunningQuery
from shoal.node.messaging.direct import SEND_TIMEOUT_S, Inbox, Outbox
from shoal.node.messaging.filters import build_filter
from shoal.node.messaging.responding import Query, Responder, Responders
from shoal.node.messaging.subscription import Subscription
from shoal.node.messaging.user_events import UserEvents
from shoal.node.messaging.values import as_payload
from shoal.node.services.registry import ServiceRegistry
from shoal.node.storage.state import State
from shoal.node.transport.driver import Driver

CATCH_UP_S = 60.0
"""For this long after a restart, the first subscriber to each name also gets the events delivered before it came."""
CATCH_UP_NAMES_MAX = 1_024


class Messaging:
    """Fires and receives events, asks and answers queries, and exchanges direct messages."""

    def __init__(self, driver: Driver, state: State, bus: EventBus, services: ServiceRegistry) -> None:
        self._driver = driver
        self._bus = bus
        self._catch_up_until = driver.now + CATCH_UP_S if state.reserve else driver.now
        self._subscribed: set[str | None] = set()
        self.events = UserEvents(driver, state, bus, services)
        self.asker = Asker(driver)
        self.responders = Responders(driver)
        self.outbox = Outbox(driver)
        self.inbox = Inbox(driver)

    def lamport_times(self) -> tuple[int, int]:
        """Return the Lamport clocks of user events and of queries."""
        engine = self._driver.engine
        return engine.events.ltime, engine.unicast.queries.ltime

    # --- events ---------------------------------------------------------------------------------

    async def fire(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: Iterable[str] | None = None,
        tags: Mapping[str, str] | None = None,
        service: str | None = None,
        service_tag: str | None = None,
        node: str | None = None,
        coalesce: bool = False,
        wait_s: float | None = None,
    ) -> UserEvent:
        """Fire an event to all members, including this one. Returns once it is queued.

        A member shows the event to its readers only if it matches every filter. Patterns are regular expressions in
        Go's syntax, and are not anchored.

        Args:
            name: The event's name.
            payload: Up to 8 KiB.
            nodes: Exact member names or IDs.
            tags: A pattern for the value of each tag. A missing tag counts as empty.
            service: A pattern for the ID or name of one of the member's services.
            service_tag: A pattern for a tag of that service.
            node: A pattern for the member's name.
            coalesce: Let receivers hold the event for up to three seconds, and drop it if a later one has its name.
            wait_s: How long to wait under backpressure. By default, wait until there is capacity.

        Raises:
            InvalidRequest: if a limit is exceeded or a pattern is invalid.
            Backpressure: if there is still no capacity after `wait_s`. The event was not fired.
        """
        filter = build_filter(nodes, tags, node, service, service_tag)
        return await self.events.fire(as_text("a name", name), as_payload(payload), filter, coalesce, wait_s)

    def subscribe(self, name: str | None = None, *, replay: bool = False) -> Subscription:
        """Return an async iterator of `UserEvent` and `EventsLost` that starts at this call.

        In the first minute after a restart, the first subscription to each name starts at the restart instead, so that
        it gets the events that the node has caught up on.

        Args:
            name: Only events with exactly this name. By default, all events.
            replay: Also yield the events that the node or the cluster still holds, even from before the join.
        """
        if name is not None:
            as_text("a name", name)
        return Subscription(self._bus, self.start_index(name, replay=replay), name, self.events if replay else None)

    def subscribe_from_now(self) -> Subscription:
        """Like `subscribe` for all names, but without catching up after a restart."""
        return Subscription(self._bus, self._bus.last_index(USER), None)

    def start_index(self, name: str | None = None, *, replay: bool = False) -> int:
        """Return the bus index at which a new subscription starts. The call counts as a subscription to `name`."""
        is_first = (
            self._driver.now < self._catch_up_until
            and name not in self._subscribed
            and len(self._subscribed) < CATCH_UP_NAMES_MAX
        )
        if is_first:
            self._subscribed.add(name)
        return self._bus.floor(EventKind.USER) if replay or is_first else self._bus.last_index(USER)

    def earlier(self, name: str | None = None) -> list[UserEvent]:
        """Return what a replay yields before the bus's history: events from before the join or the restart."""
        return [event for event in self.events.earlier({}) if name in (None, event.name)]

    def recent(self, limit: int = 256, name: str | None = None) -> list[Event]:
        """Return the latest user events in the history, oldest first."""
        entries = (
            entry
            for entry in self._bus.newest_first(EventKind.USER)
            if isinstance(entry.change, UserEvent) and name in (None, entry.change.name)
        )
        return list(islice(entries, limit))[::-1]

    # --- queries --------------------------------------------------------------------------------

    def query(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: Iterable[str] | None = None,
        tags: Mapping[str, str] | None = None,
        timeout: float | None = None,
    ) -> RunningQuery:
        """Ask the alive and suspect members, including this one. The query starts at this call.

        Args:
            name: The query's name.
            payload: Up to 8 KiB.
            nodes: Ask only the members with these exact names or IDs.
            tags: Ask only the members whose tags match these patterns, as in `fire`.
            timeout: Seconds. The default grows with the cluster: 3.2 s for up to nine members on a LAN.

        Returns:
            An async iterator of `QueryAck` and `QueryResponse`. It ends with a `QuerySummary` as soon as every member
            has finished, or at the timeout.

        Raises:
            InvalidRequest: if a limit is exceeded or a pattern is invalid.
            TooManyQueries: if too many queries are open.
        """
        return self.asker.start(as_text("a name", name), as_payload(payload), build_filter(nodes, tags), timeout)

    def respond(self, name: str | None = None) -> Responder:
        """Receive the queries with this name, or all queries, until the returned responder is closed.

            with node.respond("load") as queries:
                async for query in queries:
                    query.respond(b"0.42")

        Raises:
            TooManyQueries: if the node has too many responders.
        """
        if name is not None:
            as_text("a name", name)
        return self.responders.add(name)

    def pending_query(self, id: int) -> Query | None:
        """Return the open query with this `Query.id`, if any."""
        queries = (responder.pending.get(id) for responder in self.responders.responders)
        return next((query for query in queries if query is not None and query.is_open), None)

    # --- direct messages ------------------------------------------------------------------------

    async def send(self, member: str, payload: bytes, *, timeout: float = SEND_TIMEOUT_S) -> None:  # noqa: ASYNC109
        """Send up to 64 KiB to one member, given by name or ID. Returns once the message is in that member's inbox.

        Raises:
            InvalidRequest: if the payload is too large.
            UnknownMember: if no live member has that name or ID.
            UnsupportedMember: if the member runs a version without direct messages.
            SendFailed: if the member did not acknowledge the message within `timeout` seconds, or its inbox is full.
        """
        await self.outbox.send(member, as_payload(payload), timeout)

    def messages(self) -> Inbox:
        """Return the node's inbox, an async iterator of `Message`. Each message goes to one reader."""
        return self.inbox
