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

from shoal.embedding.change import Lost, MemberChange, Watched
from shoal.embedding.cluster import BaseCluster, Raised, join
from shoal.embedding.feed import BaseStream, Feed
from shoal.embedding.instance import Instance, list_instances
from shoal.embedding.member import Member, identify
from shoal.embedding.messaging import BaseQuery, open_events, open_query, open_responder
from shoal.embedding.trio_node import Node
from shoal.embedding.view import MembersView
from shoal.node.cluster.attempt import Attempt
from shoal.node.cluster.presence import JOIN_TIMEOUT_S
from shoal.node.events.event import MEMBERS, Kinds, parse_kinds
from shoal.node.messaging.direct import SEND_TIMEOUT_S
from shoal.node.messaging.values import EventsLost, Message, QueryResult, UserEvent
from shoal.node.node import NodeEnded
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service

T = TypeVar("T")


class Cluster(BaseCluster):
    """A cluster member for synchronous programs. Its methods can be called from any thread."""

    def start(self) -> Self:
        """Start the node. It joins through its seeds in the background, and again whenever it is alone.

        Raises:
            ConfigError, InvalidRequest, StoreError, NodeEnded: as `shoal.open_node`.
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

    def close_for_restart(self, grace_s: float | None = None) -> None:
        """Announce a restart, and stop the node without leaving.

        Members keep it alive and list its services for `grace_s` seconds, by default the `stop_grace` setting.

        Raises:
            InvalidRequest: `grace_s` is not between 0 and 600; the node keeps running.
        """
        self.ask(lambda node: node.announce_restart(grace_s))
        self.close()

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

    def services(self, name: str, *, passing: bool = False) -> list[Instance]:
        """Return the instances of a service at live members.

        Unhealthy instances are included. To choose where to send requests, pass `passing=True`, which keeps only
        those whose checks all pass.

        Right after a start this waits for the first catalog sync. If no member answers within 30 seconds of the start,
        it returns the instances that this node knows.
        """
        return self.ask(lambda _: list_instances(self._facade, name, passing))

    def watch_service(
        self, name: str, *, passing: bool = False, timeout: float | None = None
    ) -> "Stream[list[Instance] | None]":
        """Return an iterator that yields what `services` returns: at once, and again whenever it changes.

        `timeout` works as in `watch`.
        """
        return Stream(self._open_instances(name, passing), timeout)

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

    def fire(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: Sequence[str] | None = None,
        tags: Mapping[str, str] | None = None,
        service: str | None = None,
        coalesce: bool = False,
    ) -> UserEvent:
        """Send an event to all members, including this one. Waits while this node's event window is full.

        Args:
            name: What subscribers select by.
            payload: Up to 8 KiB.
            nodes: If given, only members with these names deliver the event.
            tags: Only members whose tags match these regular expressions deliver it.
            service: Only members with a service that matches this regular expression deliver it.
            coalesce: Lets receivers skip the event if a newer one with its name follows at once.

        Raises:
            InvalidRequest: a limit is exceeded or a filter is invalid; nothing was sent.
        """
        return self.ask(
            lambda _: self._facade.messaging.fire(
                name, payload, nodes=nodes, tags=tags, service=service, coalesce=coalesce
            )
        )

    def subscribe(
        self, name: str | None = None, *, replay: bool = False, timeout: float | None = None
    ) -> "Stream[UserEvent | EventsLost | None]":
        """Return an iterator over the user events from now on, or those with one name. Each reader gets all of them.

        With `replay`, it starts with the past events that the node still has.
        `timeout` works as in `watch`.
        """
        return Stream(open_events(self._engine, name, replay), timeout)

    def query(
        self,
        name: str,
        payload: bytes = b"",
        *,
        nodes: Sequence[str] | None = None,
        tags: Mapping[str, str] | None = None,
        timeout: float | None = None,
    ) -> "Stream[QueryResult]":
        """Send a query, and return an iterator over its acks and responses, which ends with a `QuerySummary`.

        `nodes` and `tags` select members as in `fire`. The query ends when all of them have finished, or after
        `timeout` seconds. Closing the iterator cancels it.

        Raises:
            InvalidRequest, TooManyQueries: the query was not sent.
            NodeEnded: the node stopped before the query ended.
        """
        return Stream(open_query(self._engine, name, payload, nodes, tags, timeout).wait_open())

    def respond(self, name: str | None = None, *, timeout: float | None = None) -> "Stream[Query | None]":
        """Register as a responder to all queries, or those with one name, and return an iterator over them.

        Use it in a `with` block: until it is closed, askers wait for it to respond or decline.
        `timeout` works as in `watch`.
        """
        return Stream(open_responder(self._engine, name, Query), timeout)

    def send(self, member: Member | str, payload: bytes, *, timeout: float = SEND_TIMEOUT_S) -> None:
        """Send up to 64 KiB to a member, given as itself, by name or by ID. Returns when its node has acknowledged it.

        Raises:
            InvalidRequest: the payload is too large.
            SendFailed: the member is not live, runs an older release, or did not acknowledge within `timeout` seconds.
        """
        self.ask(lambda _: self._facade.messaging.send(identify(member), payload, timeout=timeout))

    def messages(self, *, timeout: float | None = None) -> "Stream[Message | None]":
        """Return an iterator over the node's unread direct messages. Each message goes to only one reader.

        `timeout` works as in `watch`.
        """
        return Stream(self._share_inbox(), timeout, is_shared=True)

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
        deadline = _deadline(self._timeout_s)
        while True:
            self._news.clear()
            is_over = self._subscription.is_over
            if (item := self._subscription.take()) is not None:
                return cast("T | Lost", item)
            if is_over:
                raise StopIteration
            if not _wait(self._news, deadline):
                return None


class Stream(BaseStream[T]):
    """An iterator that ends when it is closed or the node stops. Any thread may read or close it."""

    def __init__(self, feed: Feed[Any], timeout_s: float | None = None, *, is_shared: bool = False) -> None:
        super().__init__(feed, is_shared=is_shared)
        self._timeout_s = timeout_s

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        deadline, news = _deadline(self._timeout_s), threading.Event()
        try:
            with self._feed.notifying(news.set):
                while (item := self._take()) is None and _wait(news, deadline):
                    news.clear()
        except StopAsyncIteration:
            raise StopIteration from None
        return cast(T, item)  # with a timeout, T includes None


class Query(BaseQuery):
    """A query for this node to respond to or decline."""

    def respond(self, payload: bytes) -> None:
        """Send the response, of up to 64 KiB.

        Raises:
            InvalidRequest: the payload is too large; the query is still open.
            QueryClosed: the query has timed out, or already has a response from this node.
        """
        self._call(lambda: self._query.respond(payload)).result()

    def decline(self) -> None:
        """Finish without a response. Another responder on this node may still send one."""
        self._call(self._query.decline).result()


def _deadline(timeout_s: float | None) -> float | None:
    return None if timeout_s is None else time.monotonic() + timeout_s


def _wait(news: threading.Event, deadline: float | None) -> bool:
    return news.wait(None if deadline is None else max(0.0, deadline - time.monotonic()))
