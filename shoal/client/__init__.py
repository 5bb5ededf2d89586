"""Clients for an agent's HTTP API, and the types of its responses.

`Client` is synchronous. `AsyncClient` has the same methods for asyncio and Trio.

Reading order: `http` (`Client`, with a typed method for each route), `typed` (validation), `async_client`, `exchange`
(one request and its limits), `deadline`, `response` and `error`, `server_event`, `event_feed` and `stream` (streaming),
`token_file`, `directory_token`, `cluster_token` and `tls` (credentials), `local_agent`, `waiting`, `service_watch`,
`arguments`, `tolerant` (responses of other versions).
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from shoal.api.native.answers import (
        CheckEventAnswer,
        DebugAnswer,
        DeregistrationAnswer,
        EventAnswer,
        EventsLostAnswer,
        EvictionAnswer,
        ExplanationAnswer,
        FindingAnswer,
        FiredAnswer,
        GapAnswer,
        HealthAnswer,
        HistoryAnswer,
        IdentityAnswer,
        InMaintenanceAnswer,
        InstanceAnswer,
        InstancesAnswer,
        JournalAnswer,
        JournalEntryAnswer,
        KeyAnswer,
        KeysAnswer,
        LeaveAnswer,
        LogAnswer,
        MaintenanceAnswer,
        MemberAnswer,
        MembersAnswer,
        MessageAnswer,
        NewTokenAnswer,
        NodeAnswer,
        NodeHealthAnswer,
        NodesAnswer,
        OwnerAnswer,
        QueryAckAnswer,
        QueryDoneAnswer,
        QueryResponseAnswer,
        RegistrationAnswer,
        RegistrationsAnswer,
        RetiredKeyAnswer,
        RetiredServiceAnswer,
        RevocationAnswer,
        RevocationsAnswer,
        RevokedTokenAnswer,
        RotationAnswer,
        RoundTripAnswer,
        ServiceAnswer,
        ServiceEventAnswer,
        ServicesAnswer,
        StatusAnswer,
        TagsAnswer,
        TokenAnswer,
        TokensAnswer,
        UserEventAnswer,
        UserEventsAnswer,
    )
    from shoal.client.async_client import AsyncClient, AsyncQuery, AsyncStream
    from shoal.client.error import ClientError, RefusedError, UnreachableError, WaitTimeoutError
    from shoal.client.http import Client
    from shoal.client.stream import Query, Stream
    from shoal.client.typed import ClusterEvent, ClusterEvents, MemberEvent, MemberEvents
    from shoal.client.waiting import WaitResult

__all__ = [
    "AsyncClient",
    "AsyncQuery",
    "AsyncStream",
    "CheckEventAnswer",
    "Client",
    "ClientError",
    "ClusterEvent",
    "ClusterEvents",
    "DebugAnswer",
    "DeregistrationAnswer",
    "EventAnswer",
    "EventsLostAnswer",
    "EvictionAnswer",
    "ExplanationAnswer",
    "FindingAnswer",
    "FiredAnswer",
    "GapAnswer",
    "HealthAnswer",
    "HistoryAnswer",
    "IdentityAnswer",
    "InMaintenanceAnswer",
    "InstanceAnswer",
    "InstancesAnswer",
    "JournalAnswer",
    "JournalEntryAnswer",
    "KeyAnswer",
    "KeysAnswer",
    "LeaveAnswer",
    "LogAnswer",
    "MaintenanceAnswer",
    "MemberAnswer",
    "MemberEvent",
    "MemberEvents",
    "MembersAnswer",
    "MessageAnswer",
    "NewTokenAnswer",
    "NodeAnswer",
    "NodeHealthAnswer",
    "NodesAnswer",
    "OwnerAnswer",
    "Query",
    "QueryAckAnswer",
    "QueryDoneAnswer",
    "QueryResponseAnswer",
    "RefusedError",
    "RegistrationAnswer",
    "RegistrationsAnswer",
    "RetiredKeyAnswer",
    "RetiredServiceAnswer",
    "RevocationAnswer",
    "RevocationsAnswer",
    "RevokedTokenAnswer",
    "RotationAnswer",
    "RoundTripAnswer",
    "ServiceAnswer",
    "ServiceEventAnswer",
    "ServicesAnswer",
    "StatusAnswer",
    "Stream",
    "TagsAnswer",
    "TokenAnswer",
    "TokensAnswer",
    "UnreachableError",
    "UserEventAnswer",
    "UserEventsAnswer",
    "WaitResult",
    "WaitTimeoutError",
]

_SOURCES = (".error", ".stream", ".typed", ".waiting", ".http", "shoal.api.native.answers", ".async_client")

if not TYPE_CHECKING:  # a type checker would accept any misspelled name

    def __getattr__(name: str) -> object:
        """Import on first use: commands such as `shoal backup` need only a small part of this package."""
        if name in __all__:
            for source in _SOURCES:
                if hasattr(module := import_module(source, __name__), name):
                    return globals().setdefault(name, getattr(module, name))
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
