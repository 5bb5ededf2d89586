"""The types of `Facade.messaging`: user events, queries and direct messages."""

from shoal.node.messaging.asking import RunningQuery
from shoal.node.messaging.direct import SEND_TIMEOUT_S, Inbox, InboxEntry
from shoal.node.messaging.filters import compile_pattern
from shoal.node.messaging.messaging import Messaging
from shoal.node.messaging.responding import RESERVED_QUERY_PREFIX, Query, Responder
from shoal.node.messaging.subscription import Subscription
from shoal.node.messaging.values import (
    EventFilter,
    EventsLost,
    Message,
    QueryAck,
    QueryResponse,
    QueryResult,
    QuerySummary,
    UserEvent,
)
from shoal.protocol.wire.user_event import EVENT_PAYLOAD_SIZE_MAX

__all__ = [
    "EVENT_PAYLOAD_SIZE_MAX", "RESERVED_QUERY_PREFIX", "SEND_TIMEOUT_S", "EventFilter", "EventsLost", "Inbox",
    "InboxEntry", "Message", "Messaging", "Query", "QueryAck", "QueryResponse", "QueryResult", "QuerySummary",
    "Responder", "RunningQuery", "Subscription", "UserEvent", "compile_pattern",
]  # fmt: skip
