"""Embed a cluster member in a synchronous program. The node runs in a background thread.

with shoal.blocking.Cluster(config) as cluster:
    for change in cluster.watch():
        print(change)
"""

from shoal.embedding.blocking import Changes, Cluster, Query, Stream
from shoal.embedding.change import Lost, MemberChange
from shoal.embedding.instance import Instance
from shoal.embedding.member import Member
from shoal.node.events.event import CheckChange, ServiceChange
from shoal.node.messaging.values import (
    EventsLost,
    Message,
    QueryAck,
    QueryClosed,
    QueryResponse,
    QuerySummary,
    SendFailed,
    UserEvent,
)

__all__ = [
    "Changes",
    "CheckChange",
    "Cluster",
    "EventsLost",
    "Instance",
    "Lost",
    "Member",
    "MemberChange",
    "Message",
    "Query",
    "QueryAck",
    "QueryClosed",
    "QueryResponse",
    "QuerySummary",
    "SendFailed",
    "ServiceChange",
    "Stream",
    "UserEvent",
]
