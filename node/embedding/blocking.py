"""The interface for synchronous programs, such as Flask, Django or Celery apps.

with shoal.blocking.Cluster(shoal.Config.lan(name="n1", join=["10.0.0.1"])) as cluster:
    cluster.joined()
    for change in cluster.watch():
        print(change)
"""

import threading
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Generic, Self, TypeVar, cast, overload

from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.presence import JOIN_TIMEOUT_S
from shoal.node.embedding.change import Lost, MemberChange, Watched
from shoal.node.embedding.cluster import BaseCluster, Instance, Raised, join, list_instances
from shoal.node.embedding.view import MembersView
from shoal.node.events.event import MEMBERS, Kinds, parse_kinds
from shoal.node.node import Node, NodeEnded
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service

T = TypeVar("T")


class Cluster(BaseCluster):
    """A cluster member for synchronous programs. Its methods can be called from any thread."""

    def start(self) -> Self:
        """Start the node. It joins through its seeds in the background, and again whenever it is alone.

        Raises:
            InvalidRequest, StoreError, NodeEnded: as `shoal.open_node`.
        """
        started = self._engine.start()
        try:
            started.result()
        except BaseException:
            self.close()
            raise
        return self

    def close(self) -> None:
        """Stop the node. Unless it has left, other members declare it failed. Calling this twice is safe."""
        self._engine.stop()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *raised: *Raised) -> None:
        """Leave the cluster, and stop."""
        try:
            with suppress(NodeEnded):
                self.leave()
        finally:
            self.close()

    def joined(self, timeout: float = JOIN_TIMEOUT_S) -> None:
        """Wait until another member is alive. Returns immediately if the node has no seeds and remembers no peers.

        Raises:
            TimeoutError: no other member is alive after `timeout` seconds; the message gives the reason.
        """
        self.ask(lambda _: self._facade.cluster.wait_joined(timeout))

    def join(self, addresses: Sequence[str], timeout: float = JOIN_TIMEOUT_S) -> list[Attempt]:
        """Join through the given addresses, and return one result for each, in order."""
        return self.ask(lambda _: join(self._facade, addresses, timeout))

    def leave(self) -> None:
        """Announce a leave; return when it has spread, after 5 s at most. `join` brings the node back."""
        self.ask(lambda _: self._facade.cluster.leave(stay=True))

    def set_tags(self, changed: Mapping[str, str], deleted: Sequence[str] = ()) -> dict[str, str]:
        """Change this node's tags, which all members see; return all of them.

        Raises:
            InvalidRequest: a key is reserved or a limit is exceeded; nothing changed.
        """
        return self.ask(lambda _: self._facade.cluster.set_tags(changed, deleted))

    def publish(self, service: Service, checks: Sequence[CheckDefinition] = ()) -> None:
        """Register a service, or replace it. The node runs its checks.

        Raises:
            InvalidRequest: a limit is exceeded; nothing changed.
        """
        self.ask(lambda _: self._facade.services.register_service(service, checks, replace_checks=True))

    def withdraw(self, service_id: str) -> bool:
        """Deregister a service. Returns False if it was not registered."""
        return self.ask(lambda _: self._facade.services.deregister_service(service_id))

    def services(self, name: str) -> list[Instance]:
        """Return the instances of a service at live members.

        Right after a start this waits for the first catalog sync. If no member answers within 30 seconds of the start,
        it returns the instances that this node knows.
        """
        return self.ask(lambda _: list_instances(self._facade, name))

    @overload
    def watch(self, timeout: float | None = None) -> "Changes[MemberChange]": ...
    @overload
    def watch(self, timeout: float | None = None, *, kinds: str | Iterable[str]) -> "Changes[Watched]": ...
    def watch(self, timeout: float | None = None, *, kinds: str | Iterable[str] = "member") -> "Changes[Any]":
        """Return an iterator over changes from now on. Each call creates an independent reader.

        Args:
            timeout: If given, the iterator yields None after this many seconds without a change.
            kinds: Any of "member", "service" and "check", which yield `MemberChange`, `ServiceChange` and
                `CheckChange`. A reader that falls behind gets a `Lost`.

        Raises:
            InvalidRequest: if a kind is unknown.
            NodeEnded: if the cluster is not running.
        """
        self._engine.check()
        return Changes(self._engine.view, timeout, parse_kinds(kinds))

    def ask(self, function: Callable[[Node], Awaitable[T]]) -> T:
        """Run a Trio async function with the `Node` in its thread, for anything that `shoal.open_node` offers."""
        return self._engine.submit(function).result()


class Changes(Generic[T]):
    """An iterator of changes that ends when the node stops."""

    def __init__(self, view: MembersView, timeout_s: float | None, kinds: Kinds = MEMBERS) -> None:
        self._news = threading.Event()
        self._timeout_s = timeout_s
        self._subscription = view.subscribe(self._news.set, kinds)

    def include_local(self) -> Self:
        """Also report when this node itself leaves or returns; return the iterator."""
        self._subscription.includes_local = True
        return self

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T | Lost | None:
        deadline = None if self._timeout_s is None else time.monotonic() + self._timeout_s
        while True:
            self._news.clear()
            is_over = self._subscription.is_over
            if (item := self._subscription.take()) is not None:
                return cast("T | Lost", item)
            if is_over:
                raise StopIteration
            if not self._news.wait(None if deadline is None else max(0.0, deadline - time.monotonic())):
                return None
