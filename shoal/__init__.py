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
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from shoal.client.async_client import AsyncClient as AsyncClient
    from shoal.client.error import ClientError as ClientError
    from shoal.client.http import Client as Client
    from shoal.embedding.trio_node import Node as Node
    from shoal.embedding.trio_node import open_node as open_node
    from shoal.node.cluster.seeds import JoinRefused as JoinRefused
    from shoal.node.config.config import Config as Config
    from shoal.node.config.parse import ConfigError as ConfigError
    from shoal.node.events.event import CheckChange as CheckChange
    from shoal.node.events.event import ServiceChange as ServiceChange
    from shoal.node.events.event import ServiceChangeKind as ServiceChangeKind
    from shoal.node.messaging.responding import Query as Query
    from shoal.node.messaging.values import Backpressure as Backpressure
    from shoal.node.messaging.values import EventFilter as EventFilter
    from shoal.node.messaging.values import EventsLost as EventsLost
    from shoal.node.messaging.values import Message as Message
    from shoal.node.messaging.values import QueryAck as QueryAck
    from shoal.node.messaging.values import QueryClosed as QueryClosed
    from shoal.node.messaging.values import QueryResponse as QueryResponse
    from shoal.node.messaging.values import QuerySummary as QuerySummary
    from shoal.node.messaging.values import SendFailed as SendFailed
    from shoal.node.messaging.values import TooManyQueries as TooManyQueries
    from shoal.node.messaging.values import UnknownMember as UnknownMember
    from shoal.node.messaging.values import UnsupportedMember as UnsupportedMember
    from shoal.node.messaging.values import UserEvent as UserEvent
    from shoal.node.node import NodeEnded as NodeEnded
    from shoal.node.storage.error import StoreError as StoreError
    from shoal.protocol.catalog.check import CheckStatus as CheckStatus
    from shoal.protocol.catalog.definition import CheckDefinition as CheckDefinition
    from shoal.protocol.catalog.service import Service as Service
    from shoal.protocol.error import InvalidRequest as InvalidRequest
    from shoal.protocol.status import Status as Status
    from shoal.protocol.swim.effects import Change as Change
    from shoal.protocol.swim.effects import ChangeKind as ChangeKind
    from shoal.protocol.swim.members.member import Member as Member

    __version__: str

# In a source tree without symbolic links, such as a ZIP download, the subpackages are only beside this folder.
if not os.path.isdir(f"{__path__[0]}/node"):  # noqa: PTH112 (pathlib is slow to import)
    __path__.append(os.path.dirname(__path__[0]))  # noqa: PTH120

_MODULES = {
    "AsyncClient": "shoal.client.async_client",
    "Backpressure": "shoal.node.messaging.values",
    "Change": "shoal.protocol.swim.effects",
    "ChangeKind": "shoal.protocol.swim.effects",
    "CheckChange": "shoal.node.events.event",
    "CheckDefinition": "shoal.protocol.catalog.definition",
    "CheckStatus": "shoal.protocol.catalog.check",
    "Client": "shoal.client.http",
    "ClientError": "shoal.client.error",
    "Config": "shoal.node.config.config",
    "ConfigError": "shoal.node.config.parse",
    "EventFilter": "shoal.node.messaging.values",
    "EventsLost": "shoal.node.messaging.values",
    "InvalidRequest": "shoal.protocol.error",
    "JoinRefused": "shoal.node.cluster.seeds",
    "Member": "shoal.protocol.swim.members.member",
    "Message": "shoal.node.messaging.values",
    "Node": "shoal.embedding.trio_node",
    "NodeEnded": "shoal.node.node",
    "Query": "shoal.node.messaging.responding",
    "QueryAck": "shoal.node.messaging.values",
    "QueryClosed": "shoal.node.messaging.values",
    "QueryResponse": "shoal.node.messaging.values",
    "QuerySummary": "shoal.node.messaging.values",
    "SendFailed": "shoal.node.messaging.values",
    "Service": "shoal.protocol.catalog.service",
    "ServiceChange": "shoal.node.events.event",
    "ServiceChangeKind": "shoal.node.events.event",
    "Status": "shoal.protocol.status",
    "StoreError": "shoal.node.storage.error",
    "TooManyQueries": "shoal.node.messaging.values",
    "UnknownMember": "shoal.node.messaging.values",
    "UnsupportedMember": "shoal.node.messaging.values",
    "UserEvent": "shoal.node.messaging.values",
    "open_node": "shoal.embedding.trio_node",
}

if not TYPE_CHECKING:  # type checkers cannot evaluate this, and use the imports above
    __all__ = [*_MODULES, "__version__"]  # noqa: PLE0604


def __getattr__(name: str) -> Any:
    """Import on first use, so that `import shoal` costs nothing."""
    from importlib import import_module

    if name == "__version__":
        return import_module("shoal.node.version").VERSION
    if name not in _MODULES:
        raise AttributeError(f"module 'shoal' has no attribute {name!r}")
    return getattr(import_module(_MODULES[name]), name)


def __dir__() -> list[str]:
    """Return what is public: `help(shoal)` shows all of it."""
    return [*_MODULES, "__version__", "__doc__", "__file__", "__name__", "__path__", "__spec__"]
