"""The types of `Facade.messaging`: user events, queries and direct messages."""

from shoal.node.messaging.asking import RunningQuery
from shoal.node.messaging.direct import Inbox, InboxEntry
from shoal.node.messaging.filters import check_tag_count, compile_pattern
from shoal.node.messaging.responding import RESERVED_QUERY_PREFIX, PendingQuery, Responder
from shoal.node.messaging.subscription import Subscription
from shoal.node.messaging.values import (
    Message,
    QueryAck,
    QueryResponse,
    QuerySummary,
    UserEvent,
)
from shoal.protocol.wire.user_event import EVENT_PAYLOAD_SIZE_MAX

__all__ = [
    "EVENT_PAYLOAD_SIZE_MAX", "RESERVED_QUERY_PREFIX", "Inbox", "InboxEntry", "Message", "PendingQuery", "QueryAck",
    "QueryResponse", "QuerySummary", "Responder", "RunningQuery", "Subscription", "UserEvent", "check_tag_count",
    "compile_pattern",
]  # fmt: skip
