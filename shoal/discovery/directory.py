"""What calling and offering need from an agent or an embedded node. All methods block, and run in their own thread."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager
from typing import Any, NamedTuple, Protocol

from shoal.api.dns.names import ServiceName
from shoal.client.async_client import AsyncClient
from shoal.client.http import Client
from shoal.discovery.endpoint import Weighted
lazy from shoal.embedding.cluster import BaseCluster
lazy from shoal.embedding.trio_node import Node

type Source = Client | AsyncClient | BaseCluster | Node


class AccessDenied(ConnectionError):
    """The agent has rejected the token. Unlike an outage, this does not end by itself."""


class NotStored(ConnectionError):
    """The node could not write a change to its disk. It has applied the change all the same."""


class Registration(NamedTuple):
    """The arguments of `register`."""

    name: str
    port: int
    fields: Mapping[str, Any]


class Watch(NamedTuple):
    """The instances of a name: at once, and again after each change."""

    lists: Iterator[Weighted]
    """Ends or raises if the source becomes unavailable. Opening another watch then gives the reason."""
    close: Callable[[], None]
    """Ends the iteration. Any thread may call it."""


class Directory(Protocol):
    """Raises `ConnectionError` with a message for the user if the source is unavailable or rejects a call."""

    def watch(self, name: ServiceName) -> AbstractContextManager[Watch]:
        """Follow the instances that DNS lists for a name."""

    def own_host(self) -> str:
        """Return the address that the node advertises."""

    def is_local(self) -> bool:
        """Return whether the node shares this process's addresses, even if it advertises another one, as behind NAT."""

    def register(self, registration: Registration) -> None:
        """Register a service so that it does not outlive this process for long."""

    def renew(self, registration: Registration) -> None:
        """Show that this process still runs, and register the service again if it has been forgotten."""

    def deregister(self, service_id: str) -> None:
        """Remove a service."""
