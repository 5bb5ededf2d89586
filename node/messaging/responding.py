"""The receiving end of queries. Every responder whose name matches gets the query.

A query finishes on this node at the first response, when all of its responders have declined, or at once if it has
none. A query that its responders ignore expires, and the asker reports this node as unfinished.
"""

from collections.abc import Callable

from shoal.node.messaging.mailbox import Mailbox
from shoal.node.messaging.values import QueryClosed, TooManyQueries, as_payload, identify
from shoal.node.transport.driver import Driver
from shoal.protocol.swim.values.delivery import QueryReceived

RESERVED_QUERY_PREFIX = "_serf_"
"""Serf's internal queries, such as `_serf_ping`, are acknowledged but not shown to responders for all names."""
RESPONDERS_MAX = 1_024
PENDING_MAX = 1_024
"""Unfinished queries per responder. Further ones are left to expire, so that their askers see a timeout."""


class PendingQuery:
    """A query that one responder has received.

    Attributes:
        id: Identifies this object among the node's pending queries.
        name: The query's name.
        payload: The asker's payload.
        sender: The asker's name.
        sender_id: The asker's authenticated ID.
        ltime: The query's Lamport time.
    """

    def __init__(self, owner: Responders, id: int, received: QueryReceived, siblings: list[PendingQuery]) -> None:
        self.id = id
        self.name = received.name
        self.payload = received.payload
        self.sender, self.sender_id = identify(owner.driver.engine.membership, received.asker)
        self.ltime = received.ltime
        self._owner = owner
        self._received = received
        self._siblings = siblings
        """The copies of this query, one per responder, that have not finished."""

    def __repr__(self) -> str:
        return f"<Query {self.name!r} from {self.sender}>"

    @property
    def remaining_s(self) -> float:
        """Seconds until the asker stops waiting."""
        return max(0.0, self._received.deadline - self._owner.driver.now)

    @property
    def is_open(self) -> bool:
        """Whether `respond` would accept a response."""
        return self in self._siblings and self.remaining_s > 0

    def respond(self, payload: bytes = b"") -> None:
        """Send this node's response.

        Raises:
            InvalidRequest: if the payload exceeds 64 KiB. The query stays open.
            QueryClosed: if the query was declined, has a response already, or has expired.
        """
        if not self.is_open:
            raise QueryClosed("the query has already finished" if self.remaining_s else "the query has expired")
        self._owner.finish(self._received, as_payload(payload))
        self._siblings.clear()

    def decline(self) -> None:
        """Finish without a response, so that the asker need not wait. Does nothing if the query is closed."""
        if self.is_open:
            self._siblings.remove(self)
            if not self._siblings:
                self._owner.finish(self._received, None)


class Responder(Mailbox[PendingQuery]):
    """An async iterator of queries. Closing it, or leaving its `with` block, declines those that are still open."""

    def __init__(self, owner: Responders, name: str | None) -> None:
        super().__init__()
        self.name = name
        self.pending: dict[int, PendingQuery] = {}
        """The queries offered to this responder that may still be open, by ID."""
        self._owner = owner

    def has_capacity(self) -> bool:
        """Forget the queries that have closed, and return whether another one fits."""
        self.pending = {id: query for id, query in self.pending.items() if query.is_open}
        if len(self._items) >= PENDING_MAX:
            self._items = type(self._items)(query for query in self._items if query.is_open)
        return len(self.pending) < PENDING_MAX

    def offer(self, query: PendingQuery) -> None:
        """Queue a query for the reader."""
        self.pending[query.id] = query
        self._put(query)

    async def __anext__(self) -> PendingQuery:
        while not (query := await super().__anext__()).remaining_s:
            pass
        return query

    def close(self) -> None:
        """Stop receiving queries. Idempotent."""
        self._owner.responders.pop(self, None)
        for query in self.pending.values():
            query.decline()
        self.pending.clear()
        self._items.clear()
        super().close()


class Responders:
    """Distributes incoming queries to the local responders."""

    def __init__(self, driver: Driver) -> None:
        self.driver = driver
        self.responders: dict[Responder, None] = {}
        self.built_in: dict[str, Callable[[QueryReceived], None]] = {}
        """Functions that `finish` reserved queries, by query name."""
        self.overflow_count = 0
        self._last_id = 0
        driver.subscribe(self._on_received, QueryReceived)

    def add(self, name: str | None) -> Responder:
        """Register a responder for one name, or for all."""
        if len(self.responders) >= RESPONDERS_MAX:
            raise TooManyQueries(f"this node has {RESPONDERS_MAX} responders, which is the limit: close one first")
        responder = Responder(self, name)
        self.responders[responder] = None
        return responder

    def finish(self, received: QueryReceived, payload: bytes | None) -> None:
        """Send the asker a response, or tell it that there is none."""
        self.driver.perform(self.driver.engine.respond(self.driver.now, received.asker, received.id, payload))

    def _on_received(self, received: QueryReceived) -> None:
        if (answer := self.built_in.get(received.name)) is not None:
            answer(received)
            return
        names = (received.name,) if received.name.startswith(RESERVED_QUERY_PREFIX) else (received.name, None)
        responders = [responder for responder in self.responders if responder.name in names]
        if not responders:
            self.finish(received, None)
        copies: list[PendingQuery] = []
        for responder in responders:
            self._last_id += 1
            copies.append(query := PendingQuery(self, self._last_id, received, copies))
            if responder.has_capacity():
                responder.offer(query)
            else:
                self.overflow_count += 1


Query = PendingQuery
"""The public name, as in `shoal.Query`."""
