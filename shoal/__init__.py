"""Shoal: cluster membership, failure detection and service discovery without a central server.

To make your program a cluster member, use `shoal.aio.Cluster` with asyncio, `shoal.blocking.Cluster` with threads, or
`open_node` with Trio:

    config = shoal.Config.lan(name="n1", key_file="cluster.key", join=["10.0.0.1"])
    async with shoal.open_node(config) as node:
        print([member.name for member in node.members("alive")])

`shoal.ring` assigns keys to the live members of any of the three by consistent hashing.

To query a running agent without becoming a member, use `Client` or `AsyncClient`:

    for member in shoal.Client.from_environ().members()["members"]:
        print(member["name"], member["status"])

The command-line interface is `shoal`, or `python -m shoal`.
"""

import os.path

lazy from shoal.client.async_client import AsyncClient
lazy from shoal.client.error import ClientError
lazy from shoal.client.http import Client
lazy from shoal.embedding.trio_node import Node, open_node
lazy from shoal.node.cluster.seeds import JoinRefused
lazy from shoal.node.config.config import Config
lazy from shoal.node.config.parse import ConfigError
lazy from shoal.node.events.event import CheckChange, ServiceChange, ServiceChangeKind
lazy from shoal.node.messaging.responding import Query
lazy from shoal.node.messaging.values import (
    Backpressure,
    EventFilter,
    EventsLost,
    Message,
    QueryAck,
    QueryClosed,
    QueryResponse,
    QuerySummary,
    SendFailed,
    TooManyQueries,
    UnknownMember,
    UnsupportedMember,
    UserEvent,
)
lazy from shoal.node.node import NodeEnded
lazy from shoal.node.storage.error import StoreError
lazy from shoal.node.version import VERSION as __version__  # noqa: N811
lazy from shoal.protocol.catalog.check import CheckStatus
lazy from shoal.protocol.catalog.definition import CheckDefinition
lazy from shoal.protocol.catalog.service import Service
lazy from shoal.protocol.error import InvalidRequest
lazy from shoal.protocol.status import Status
lazy from shoal.protocol.swim.effects import Change, ChangeKind
lazy from shoal.protocol.swim.members.member import Member

__all__ = [
    "AsyncClient",
    "Backpressure",
    "Change",
    "ChangeKind",
    "CheckChange",
    "CheckDefinition",
    "CheckStatus",
    "Client",
    "ClientError",
    "Config",
    "ConfigError",
    "EventFilter",
    "EventsLost",
    "InvalidRequest",
    "JoinRefused",
    "Member",
    "Message",
    "Node",
    "NodeEnded",
    "Query",
    "QueryAck",
    "QueryClosed",
    "QueryResponse",
    "QuerySummary",
    "SendFailed",
    "Service",
    "ServiceChange",
    "ServiceChangeKind",
    "Status",
    "StoreError",
    "TooManyQueries",
    "UnknownMember",
    "UnsupportedMember",
    "UserEvent",
    "__version__",
    "open_node",
]

# In a source tree without symbolic links, such as a ZIP download, the subpackages are only beside this folder.
if not os.path.isdir(f"{__path__[0]}/node"):  # noqa: PTH112 (pathlib is slow to import)
    __path__.append(os.path.dirname(__path__[0]))  # noqa: PTH120
