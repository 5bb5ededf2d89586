"""Direct messages and queries: validation of local requests, and routing between the lanes and their users.

The engine creates `Unicast` on first use, so a node that never sends or receives a transfer pays nothing for it.
"""

from collections.abc import Iterable
from functools import partial

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.messaging.queries import Queries
from shoal.protocol.swim.messaging.transfer_receiver import TransferReceiver
from shoal.protocol.swim.messaging.transfer_sender import Done, Transfer, TransferSender
from shoal.protocol.swim.messaging.tunnels import Tunnels
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.delivery import DeliveryError, InboxSpace, MessageEnded, MessageReceived
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import U32_MAX, as_request
from shoal.protocol.wire.transfer import (
    MESSAGE_PAYLOAD_MAX,
    QUERY_PAYLOAD_MAX,
    RESPONSE_PAYLOAD_MAX,
    TIMEOUT_S_MAX,
    Fragment,
    FragmentAck,
    Lane,
    check_query_name,
)

TIMERS = (Timer.TRANSFER, Timer.TRANSFER_PACE, Timer.REASSEMBLY, Timer.QUERY, Timer.QUERY_EXPIRY)


class Unicast:
    """Sends and receives direct messages and queries. `Engine` documents the inputs."""

    def __init__(
        self, context: Context, gossip: Gossiper, tunnels: Tunnels, local: OwnRecord, inbox_space: InboxSpace
    ) -> None:
        self._context = context
        self._inbox_space = inbox_space
        self._counters = context.counters.unicast
        self.sender = TransferSender(context, gossip, tunnels, local)
        self.receiver = TransferReceiver(context, gossip, tunnels, local, self._deliver)
        self.queries = Queries(context, self.sender, self._submit)
        self._last_id = (local.profile.start & U32_MAX) << 16
        """IDs depend on the start ID, so that a responder does not confuse the queries of two runs."""

    def send_message(self, now: float, to: MemberId, payload: bytes, timeout_s: float) -> int:
        """Send a direct message and return its ID."""
        _check_size("message", payload, MESSAGE_PAYLOAD_MAX)
        _check_timeout(timeout_s)
        self._last_id += 1
        self._submit(now, to, Lane.MESSAGE, bytes(payload), now + timeout_s, partial(self._end_message, self._last_id))
        self.sender.flush(now)
        return self._last_id

    def start_query(self, now: float, members: Iterable[MemberId], name: str, payload: bytes, timeout_s: float) -> int:
        """Start a query and return its ID."""
        with as_request("the query's name"):
            check_query_name(name)
        _check_size("query", payload, QUERY_PAYLOAD_MAX)
        _check_timeout(timeout_s)
        self._last_id += 1
        self.queries.start(now, self._last_id, members, name, payload, now + timeout_s)
        self.sender.flush(now)
        return self._last_id

    def respond(self, now: float, asker: MemberId, id: int, payload: bytes | None) -> None:
        """Finish a received query."""
        _check_size("response", payload or b"", RESPONSE_PAYLOAD_MAX)
        self.queries.respond(now, asker, id, payload)
        self.sender.flush(now)

    def cancel_query(self, now: float, id: int) -> None:
        """End a query early."""
        self.queries.cancel(id)
        self.sender.flush(now)

    def handle(self, now: float, sender: MemberId, message: Fragment | FragmentAck) -> None:
        """Handle a message from an authenticated sender."""
        if isinstance(message, Fragment):
            self.receiver.handle_fragment(now, sender, message)
        else:
            self.sender.handle_ack(now, sender, message)
        self.sender.flush(now)

    def handle_timer(self, timer: Timer, now: float, about: int = 0) -> None:
        """Run one of the timers of transfers and queries. `TRANSFER_PACE` needs only the flush."""
        if timer is Timer.TRANSFER:
            self.sender.handle_timer(now, about)
        elif timer is Timer.REASSEMBLY:
            self.receiver.handle_timer(now)
        elif timer is Timer.QUERY:
            self.queries.handle_timer(now, about)
        elif timer is Timer.QUERY_EXPIRY:
            self.queries.handle_expiry_timer(now)
        self.sender.flush(now)

    def _submit(
        self, now: float, to: MemberId, lane: Lane, body: bytes, deadline: float, done: Done
    ) -> Transfer | None:
        """Queue a transfer, or deliver it at once if it is addressed to this node."""
        if to != self._context.own_id:
            return self.sender.enqueue(now, to, lane, body, deadline, done)
        done(now, self._deliver(now, to, lane, body, deadline))
        return None

    def _deliver(self, now: float, sender: MemberId, lane: Lane, body: bytes, deadline: float) -> DeliveryError | None:
        try:
            if lane is Lane.MESSAGE:
                return self._receive_message(sender, body)
            if lane is Lane.QUERY:
                return self.queries.handle_query(now, sender, body, deadline)
            self.queries.handle_response(sender, body)
        except MalformedMessage:
            return DeliveryError.MALFORMED
        return None

    def _receive_message(self, sender: MemberId, payload: bytes) -> DeliveryError | None:
        error = None
        if len(payload) > MESSAGE_PAYLOAD_MAX:
            error = DeliveryError.MALFORMED
        elif len(payload) > self._inbox_space.size:
            error = DeliveryError.RECEIVER_FULL
        if error is None:
            self._counters.messages_received += 1
            self._context.emit(MessageReceived(sender, payload))
        else:
            self._counters.messages_rejected += 1
        return error

    def _end_message(self, id: int, now: float, error: DeliveryError | None) -> None:
        del now
        if error is None:
            self._counters.messages_sent += 1
        else:
            self._counters.messages_failed[error.value] += 1
        self._context.emit(MessageEnded(id, error))


def _check_size(what: str, payload: bytes, size_max: int) -> None:
    if len(payload) > size_max:
        raise InvalidRequest(f"the {what}'s payload has {len(payload):,} bytes, but the limit is {size_max:,}")


def _check_timeout(timeout_s: float) -> None:
    if not 0 < timeout_s <= TIMEOUT_S_MAX:
        raise InvalidRequest(f"the timeout must be more than 0 and at most {TIMEOUT_S_MAX:,} seconds, not {timeout_s}")
