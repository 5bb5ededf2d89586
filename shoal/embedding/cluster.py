"""What the asyncio and blocking interfaces share: reads of the member list, and operations on the facade."""

import threading
from collections.abc import Callable, Iterable
from types import TracebackType

from shoal.api.facade import Facade
from shoal.embedding.bridge import Bridge
from shoal.embedding.engine_thread import EngineThread, configure_temporary
from shoal.embedding.feed import Feed
from shoal.embedding.instance import Instance, InstanceWatch, read_lookup
from shoal.embedding.member import Member, identify
from shoal.embedding.messaging import one_by_one, open_inbox
from shoal.embedding.trio_node import Node, check_config
from shoal.node.arguments import (
    Addresses,
    as_addresses,
    as_statuses,
)
from shoal.node.cluster.attempt import Attempt
from shoal.node.config.config import Config
from shoal.node.messaging.values import Message
from shoal.protocol.member_names import Label, find_listed

Raised = tuple[type[BaseException] | None, BaseException | None, TracebackType | None]


class BaseCluster:
    """A cluster member that runs in a background thread.

    The program can sleep or block its own event loop, but a single call that holds the GIL for several seconds gets the
    member declared failed.

    The node keeps its state in the configured data directory. Short-lived processes, such as a web server's workers,
    should pass `is_temporary=True`: each then gets a temporary directory and a unique name suffix, and joins as a new
    member.

    A temporary node leaves before SIGTERM ends the process, and so does any node with `leave_on_terminate`. That needs
    a start in the main thread. A program that handles the signal itself keeps its handler.

    With `serve_http=True`, the node serves the HTTP API and the dashboard, as `shoal.open_node` describes.
    """

    def __init__(self, config: Config, *, is_temporary: bool = False, serve_http: bool = False) -> None:
        check_config(config)
        self._config = config
        configure = configure_temporary if is_temporary else None
        self._bridge: Bridge = EngineThread(config, configure, serve_http=serve_http)
        self._inbox: Feed[Message] | None = None
        self._inbox_lock = threading.Lock()

    @property
    def config(self) -> Config:
        """The configuration that the cluster was created with."""
        return self._config

    @property
    def http_url(self) -> str | None:
        """The URL of the HTTP API and the dashboard, or None without `serve_http`. Raises as `members`."""
        return self._bridge.node.http_url

    @property
    def is_isolated(self) -> bool:
        """True if none of two or more peers has responded for three probe intervals, so this node may be cut off.

        On a `Cluster`, this never blocks, and raises `NodeEnded` as `members` does.
        """
        return self._bridge.node.is_isolated

    @property
    def is_partial(self) -> bool:
        """True if this node may be missing live members and their services: it has not synced yet, or is cut off.

        On a `Cluster`, this never blocks, and raises `NodeEnded` as `members` does.
        """
        return self._bridge.node.is_partial

    def members(self, *statuses: str | Iterable[str]) -> list[Member]:
        """Return the members, including this node, oldest ID first.

        On a `Cluster`, this never blocks. It raises `NodeEnded` if the cluster is not started, has ended, or belongs to
        the process that this one was forked from.

        Args:
            statuses: If given, return only the members that have one of these statuses, such as "alive".

        Raises:
            InvalidRequest: if a status is unknown.
        """
        self._bridge.check()
        wanted = as_statuses(statuses)
        return [member for member in self._bridge.view.members() if not wanted or member.status in wanted]

    def member(self, name: str) -> Member | None:
        """Return the member with this name, `name.region` or ID, or None.

        On a `Cluster`, this never blocks, and raises `NodeEnded` as `members` does.
        """
        name = identify(name or "")
        return find_listed(name, self.members(), lambda one: Label(one.id, one.name, one.region))

    @property
    def local(self) -> Member:
        """This node's own entry in the member list.

        On a `Cluster`, this never blocks, and raises `NodeEnded` as `members` does.
        """
        return next(member for member in self.members() if member.is_local)

    def tags(self) -> dict[str, str]:
        """Return this node's tags, except the reserved `region` and `dc`.

        On a `Cluster`, this never blocks, and raises `NodeEnded` as `members` does.
        """
        return dict(self.local.tags)

    def read[T](self, function: Callable[[Node], T]) -> T:
        """Call a function with the `Node` in the node's thread, and return its result. The function must not block.

        Raises:
            NodeEnded: as `members`.
        """
        return self._bridge.submit_sync(function).result()

    def _open_instances(self, name: str, passing: bool, tags: Iterable[str], failover: bool) -> Feed[list[Instance]]:
        bridge = self._bridge
        lookup = read_lookup(name, passing, tags, failover)
        return Feed(bridge, lambda: one_by_one(InstanceWatch(bridge.facade, lookup), list))

    def _share_inbox(self) -> Feed[Message]:
        """Return the feed that all readers of messages share, so that a new reader can use an earlier one's pull."""
        self._bridge.check()
        with self._inbox_lock:
            self._inbox = self._inbox or open_inbox(self._bridge)
            return self._inbox


async def join(facade: Facade, addresses: Addresses, timeout_s: float) -> list[Attempt]:
    """Join through the addresses, and raise `ConnectionError` with the reasons if all of them fail."""
    report = await facade.cluster.join(as_addresses(addresses), timeout_s)
    if report.errors and not report.answered:
        raise ConnectionError("; ".join(report.errors))
    return list(report.attempts)
