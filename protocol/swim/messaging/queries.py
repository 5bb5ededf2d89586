"""Queries: one request to many members, and at most one response from each.

    asker                                member
      | -- transfer in the query lane --> |   QueryReceived
      | <------------ its ack ----------- |
    QueryAcked                            |   respond(payload or None)
      | <- transfer in the response lane  |
    QueryResponded, or declined

A member without a response says so. The asker therefore knows when everyone has finished, and waits for the timeout
only if a live member is slow or unreachable.
"""

from collections.abc import Callable, Iterable
from functools import partial

import msgspec

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.messaging.transfer_sender import Done, Transfer, TransferSender, unreachable
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.delivery import DeliveryError, QueryAcked, QueryEnded, QueryReceived, QueryResponded
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import U63_MAX
from shoal.protocol.wire.transfer import Lane, decode_query, decode_response, encode_query, encode_response

ASKED_MAX = 1_024
"""This node's running queries. In a further one, every member fails with `QUEUE_FULL`."""
OPEN_EACH_MAX = 1_024
OPEN_MAX = 8_192
"""Received queries that await a response, per asker and in total. Further ones are rejected with `RECEIVER_FULL`."""
CHECK_S = 0.25
"""How often a running query checks whether the members that it waits for have failed, left or restarted."""

Submit = Callable[[float, MemberId, Lane, bytes, float, Done], Transfer | None]
"""Like `TransferSender.enqueue`, but also accepts this node's own ID."""


class _Asked(msgspec.Struct):
    id: int
    deadline: float
    waiting: dict[MemberId, int | None]
    """The members that have not finished, with the start ID of the addressed process."""
    transfers: dict[MemberId, Transfer] = msgspec.field(default_factory=dict)
    acked: set[MemberId] = msgspec.field(default_factory=set)
    declined: list[MemberId] = msgspec.field(default_factory=list)
    errors: dict[MemberId, DeliveryError] = msgspec.field(default_factory=dict)


class Queries:
    """The queries that this node has asked, and those that it has yet to respond to."""

    def __init__(self, context: Context, sender: TransferSender, submit: Submit) -> None:
        self._context = context
        self._sender = sender
        self._submit = submit
        self._counters = context.counters.unicast
        self._asked: dict[int, _Asked] = {}
        self._open: dict[tuple[MemberId, int], tuple[int | None, float]] = {}
        """The asker's start ID and the deadline, by asker and query ID."""
        self._open_counts: dict[MemberId, int] = {}
        self.ltime = 0
        """The Lamport clock: the highest time of any query that this process has asked or received."""

    def _start_of(self, id: MemberId) -> int | None:
        member = self._context.membership.get(id)
        return None if member is None else member.record.start

    # --- asking ---------------------------------------------------------------------------------

    def start(
        self, now: float, id: int, members: Iterable[MemberId], name: str, payload: bytes, deadline: float
    ) -> None:
        """Send a query to each of the members."""
        self.ltime = min(self.ltime + 1, U63_MAX)
        self._counters.queries_started += 1
        query = self._asked[id] = _Asked(id, deadline, {member: self._start_of(member) for member in members})
        if not query.waiting or len(self._asked) > ASKED_MAX:
            self._end(query, DeliveryError.QUEUE_FULL)
            return
        self._context.timers.arm(min(now + CHECK_S, deadline), Timer.QUERY, id)
        body = encode_query(id, self.ltime, name, payload)
        for member in list(query.waiting):
            done = partial(self._handle_outcome, query, member)
            if (transfer := self._submit(now, member, Lane.QUERY, body, deadline, done)) is not None:
                query.transfers[member] = transfer

    def cancel(self, id: int) -> None:
        """End a query as if it had timed out."""
        if (query := self._asked.get(id)) is not None:
            self._end(query, DeliveryError.TIMEOUT)

    def _handle_outcome(self, query: _Asked, member: MemberId, now: float, error: DeliveryError | None) -> None:
        del now
        if error is None:
            self._record_ack(query, member)
        else:
            self._finish(query, member, error)

    def _record_ack(self, query: _Asked, member: MemberId) -> None:
        if member not in query.acked:
            query.acked.add(member)
            self._context.emit(QueryAcked(query.id, member))

    def handle_response(self, sender: MemberId, body: bytes) -> None:
        """Record that a member has finished. A response to a query that has ended is ignored.

        Raises:
            MalformedMessage: the body is not a response.
        """
        id, payload = decode_response(body)
        query = self._asked.get(id)
        if query is None or sender not in query.waiting:
            return
        self._record_ack(query, sender)  # the ack itself may have been lost
        if payload is None:
            query.declined.append(sender)
        else:
            self._context.emit(QueryResponded(id, sender, payload))
        self._finish(query, sender, None)

    def handle_timer(self, now: float, id: int) -> None:
        """Stop waiting for members that are gone, and end the query at its deadline."""
        query = self._asked[id]
        for member, start in list(query.waiting.items()):
            if (error := unreachable(self._context, member, start)) is not None:
                self._finish(query, member, error)
        if now >= query.deadline:
            self.cancel(id)
        elif query.waiting:
            self._context.timers.arm(min(now + CHECK_S, query.deadline), Timer.QUERY, id)

    def _finish(self, query: _Asked, member: MemberId, error: DeliveryError | None) -> None:
        del query.waiting[member]
        if (transfer := query.transfers.pop(member, None)) is not None:
            self._sender.cancel(transfer)
        if error is not None:
            query.errors[member] = error
        if not query.waiting:
            self._end(query, DeliveryError.TIMEOUT)

    def _end(self, query: _Asked, error: DeliveryError) -> None:
        """Report the result. `error` applies to the members that are still awaited."""
        del self._asked[query.id]
        self._context.timers.disarm(Timer.QUERY, query.id)
        for transfer in query.transfers.values():
            self._sender.cancel(transfer)
        errors = query.errors | dict.fromkeys(query.waiting, error)
        self._counters.queries_incomplete += bool(errors)
        self._context.emit(QueryEnded(query.id, tuple(query.declined), tuple(errors), errors))

    # --- responding -----------------------------------------------------------------------------

    def handle_query(self, now: float, asker: MemberId, body: bytes, deadline: float) -> DeliveryError | None:
        """Hand a received query to the driver, or return why it is rejected.

        Raises:
            MalformedMessage: the body is not a query.
        """
        id, ltime, name, payload = decode_query(body)
        self.ltime = max(self.ltime, ltime)
        count = self._open_counts.get(asker, 0)
        if count >= OPEN_EACH_MAX or len(self._open) >= OPEN_MAX or (asker, id) in self._open:
            return DeliveryError.RECEIVER_FULL
        self._open[asker, id] = (self._start_of(asker), deadline)
        self._open_counts[asker] = count + 1
        if self._context.timers.deadline(Timer.QUERY_EXPIRY) is None:
            self._context.timers.arm(now + CHECK_S, Timer.QUERY_EXPIRY)
        self._counters.queries_received += 1
        self._context.emit(QueryReceived(asker, id, name, payload, ltime, deadline))
        return None

    def respond(self, now: float, asker: MemberId, id: int, payload: bytes | None) -> None:
        """Finish a received query. Do nothing if it has already finished or expired, or its asker has restarted."""
        if (asker, id) not in self._open:
            return
        start, deadline = self._close(asker, id)
        if now < deadline and start == self._start_of(asker):
            self._submit(now, asker, Lane.RESPONSE, encode_response(id, payload), deadline, lambda _now, _error: None)

    def _close(self, asker: MemberId, id: int) -> tuple[int | None, float]:
        self._open_counts[asker] -= 1
        if not self._open_counts[asker]:
            del self._open_counts[asker]
        return self._open.pop((asker, id))

    def handle_expiry_timer(self, now: float) -> None:
        """Forget the received queries whose deadline has passed."""
        for asker, id in [key for key, (_, deadline) in self._open.items() if deadline <= now]:
            self._close(asker, id)
        if self._open:
            self._context.timers.arm(now + CHECK_S, Timer.QUERY_EXPIRY)
