"""The interface for Trio programs: the node itself, extended with the methods of `shoal.aio` and `shoal.blocking`.

Two names have a second, lower-level meaning here. `services` is also the registry of this node's services, and
`publish` also gossips a raw value.
"""

from collections.abc import AsyncIterator, Coroutine, Iterable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Generic, Self, TypeVar, cast, overload

import trio

from shoal.api.facade import Facade
from shoal.api.facade.cluster import ClusterOperations
from shoal.embedding.change import Lost, MemberChange, Watched
from shoal.embedding.instance import Instance, InstanceWatch, list_instances
from shoal.embedding.member import Member as Snapshot
from shoal.embedding.member import identify
from shoal.embedding.view import MembersView
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.presence import JOIN_TIMEOUT_S
from shoal.node.config.config import Config
from shoal.node.events.event import Kinds, parse_kinds
from shoal.node.messaging.direct import SEND_TIMEOUT_S
from shoal.node.node import Node as BaseNode
from shoal.node.node import NodeEnded
from shoal.node.services.registry import ServiceRegistry
from shoal.node.startup import run_node
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service
from shoal.protocol.swim.members.member import Member
from shoal.protocol.ulid import format_ulid

T = TypeVar("T")

_OMITTED: Any = object()


@asynccontextmanager
async def open_node(config: Config, *, serve_http: bool = False) -> AsyncIterator["Node"]:
    """Run a cluster member for the duration of an `async with` block.

    The node joins in the background, through the configured seeds or the members that it remembers from its last run.
    Exiting the block stops the node without announcing it, so others will declare it failed. Call `Node.leave` first
    for a graceful exit.

    An exception from the block propagates as it is, not wrapped in an `ExceptionGroup`.

    Args:
        config: The node's settings. See `Config.lan`, `Config.wan` and `Config.local`.
        serve_http: Serve the HTTP API and the dashboard on `config.http` and `config.consul_http`, as an agent does.
            Otherwise those settings are ignored, and no HTTP library is imported.

    Raises:
        ConfigError: if `serve_http` is given without an address, or with `http_server="hypercorn"`.
        InvalidRequest: if an address cannot be bound or advertised, the TLS files are unusable, or the name and tags
            are too large.
        StoreError: if the data directory cannot be used.
        JoinRefused: if every seed permanently rejects this node and it knows no other member.
        NodeEnded: if the node cannot continue, for example because a copy of its data directory is in use.
        RuntimeError: if gevent or eventlet has patched the standard library.
    """
    if serve_http:
        from shoal.embedding import http  # an import would stall a running node

        http.check_settings(config)

    async def prepare(node: Node, nursery: trio.Nursery) -> None:
        node._nursery = nursery
        if serve_http:
            node.http_url = await http.start(nursery, node.facade, node.inherit(config))

    async with run_node(config, Node, prepare) as node:
        try:
            yield node
        finally:
            node._end_watches()


class Node(BaseNode):
    """A running cluster member. Use `open_node` to create one.

    Synchronous methods read from memory and never block. When an async method returns, its changes are on disk. Like
    other Trio objects, a node is not thread-safe.

    Attributes:
        config: The node's `Config`.
        http_url: The URL of the HTTP API and the dashboard, or None without `serve_http`.
        services: `await node.services(name)` lists a service's instances in the whole cluster. Its methods register
            and deregister this node's services and checks.
        fire, subscribe: Fire and receive user events.
        query, respond: Ask members, and answer their queries.
        send, messages: Send and receive direct messages.
    """

    services: "Services"  # type: ignore[assignment]  # it delegates to the registry that it replaces

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        super().__init__(*arguments, **keywords)
        self.facade = Facade(self)
        self.facade.cluster = _StayingCluster(self)
        self.services = Services(self.facade.services, self.facade)
        self.send = self._send
        self.http_url: str | None = None
        self._nursery: trio.Nursery | None = None
        self._view: MembersView | None = None
        """Created by the first `watch`, because keeping it current costs time."""

    def member(self, name: str) -> Member | None:
        """Return the member with this name or ID, or None."""
        return self.membership.find(name)

    async def joined(self, timeout: float = JOIN_TIMEOUT_S) -> None:  # noqa: ASYNC109  # unlike a cancel, it gives a reason
        """Wait until another member is alive. Returns immediately if the node has no seeds and remembers no peers.

        Raises:
            TimeoutError: no other member is alive after `timeout` seconds; the message gives the reason.
        """
        await self.facade.cluster.wait_joined(timeout)

    async def join(
        self,
        addresses: Sequence[str],
        timeout_s: float = JOIN_TIMEOUT_S,
        *,
        timeout: float | None = None,  # noqa: ASYNC109
    ) -> list[Attempt]:
        """Join through the given addresses, and return one `Attempt` for each, in order.

        Failing to reach an address is not an error: check the attempt's `joined` and `reason`. `timeout` and
        `timeout_s` are two names for the time limit of the whole call.

        Raises:
            StoreError: if the node joined but could not record it, so it may not rejoin after a restart.
        """
        return await super().join(addresses, timeout_s if timeout is None else timeout)

    @overload
    def publish(self, key: bytes, value: bytes | None, metadata: bytes = b"") -> None: ...
    @overload
    def publish(self, service: Service, checks: Sequence[CheckDefinition] = ()) -> Coroutine[Any, Any, None]: ...
    def publish(  # type: ignore[misc]  # the overloads name their positional arguments differently
        self,
        key: Any = _OMITTED,
        value: Any = _OMITTED,
        metadata: bytes = b"",
        *,
        service: Service | None = None,
        checks: Sequence[CheckDefinition] = (),
    ) -> Coroutine[Any, Any, None] | None:
        """Register or replace a service with `await node.publish(service, checks)`. The node runs its checks.

        `node.publish(key, value)`, which is not awaited, gossips bytes under one of this node's keys. A value of None
        deletes the key.

        Raises:
            InvalidRequest: a limit is exceeded; nothing changed.
        """
        if isinstance(key, Service):
            service, checks = key, checks if value is _OMITTED else value
        if service is not None:
            return self.services.register_service(service, checks, replace_checks=True)
        if key is _OMITTED or value is _OMITTED:
            raise TypeError("publish() takes a Service and its checks, or a key and a value")
        super().publish(key, value, metadata)
        return None

    async def withdraw(self, service_id: str) -> bool:
        """Deregister a service. Returns False if it was not registered."""
        return await self.services.deregister_service(service_id)

    def watch_service(self, name: str, *, passing: bool = False) -> AsyncIterator[list[Instance]]:
        """Return an iterator that yields what `services` returns: at once, and again whenever it changes."""
        return InstanceWatch(self.facade, name, passing)

    @overload
    def watch(self) -> "Changes[MemberChange]": ...
    @overload
    def watch(self, *, kinds: str | Iterable[str]) -> "Changes[Watched]": ...
    def watch(self, *, kinds: str | Iterable[str] = "member") -> "Changes[Any]":
        """Return an iterator over changes from now on. Each call creates an independent reader.

        Args:
            kinds: Any of "member", "service" and "check", which yield `MemberChange`, `ServiceChange` and
                `CheckChange`. A reader that falls behind gets a `Lost`.

        Raises:
            InvalidRequest: if a kind is unknown.
            NodeEnded: if the node has stopped.
        """
        if self._nursery is None:
            raise NodeEnded("the node has stopped")
        if self._view is None:
            self._view = MembersView()
            self._view.start(self.facade)
            self._nursery.start_soon(self._view.follow_members, self.facade)
            self._nursery.start_soon(self._view.follow_catalog, self.facade)
        self._view.catch_up(self.facade)  # so that the new reader gets no earlier change
        return Changes(self._view, parse_kinds(kinds))

    def _end_watches(self) -> None:
        self._nursery = None
        if self._view is not None:
            self._view.end()

    async def _send(
        self,
        member: Member | Snapshot | str,
        payload: bytes,
        *,
        timeout: float = SEND_TIMEOUT_S,  # noqa: ASYNC109
    ) -> None:
        """Send up to 64 KiB to a member, given as itself, by name or by ID. Raises as `Messaging.send`."""
        id = format_ulid(member.id) if isinstance(member, Member) else identify(member)
        await self.messaging.send(id, payload, timeout=timeout)


class Services:
    """Lists instances when called, and delegates everything else to the node's `ServiceRegistry`."""

    def __init__(self, registry: ServiceRegistry, facade: Facade) -> None:
        self._registry = registry
        self._facade = facade
        self.services = registry.services
        self.service = registry.service
        self.checks = registry.checks
        self.check = registry.check
        self.register_service = registry.register_service
        self.register_check = registry.register_check
        self.deregister_service = registry.deregister_service
        self.deregister_check = registry.deregister_check
        self.set_maintenance = registry.set_maintenance
        self.update_ttl = registry.update_ttl

    def __getattr__(self, name: str) -> Any:
        return getattr(self._registry, name)

    async def __call__(self, name: str, *, passing: bool = False) -> list[Instance]:
        """Return the instances of a service at live members; with `passing`, only those whose checks all pass."""
        return await list_instances(self._facade, name, passing)


class Changes(Generic[T]):
    """An async iterator of changes that ends when the node stops."""

    def __init__(self, view: MembersView, kinds: Kinds) -> None:
        self._readers = trio.lowlevel.ParkingLot()
        self._subscription = view.subscribe(self._readers.unpark_all, kinds)

    def include_local(self) -> Self:
        """Also report when this node itself leaves or returns; return the iterator."""
        self._subscription.includes_local = True
        return self

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T | Lost:
        await trio.lowlevel.checkpoint()
        while (item := self._subscription.take()) is None:
            if self._subscription.is_over:
                raise StopAsyncIteration
            await self._readers.park()
        return cast("T | Lost", item)


class _StayingCluster(ClusterOperations):
    """Only the program may stop its node, so the node keeps running after a leave that was requested over HTTP."""

    async def leave(self, stay: bool, by: str = "requested by the application") -> None:
        await super().leave(True, by)
