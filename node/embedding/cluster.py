"""What the asyncio and blocking interfaces share: reads of the member list, and operations on the facade."""

import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from math import inf
from types import TracebackType
from typing import TypeVar

from shoal.api.facade import Facade
from shoal.api.facade.service_health import NodeChecks
from shoal.node.cluster.attempt import Attempt
from shoal.node.config.config import Config
from shoal.node.embedding.engine_thread import EngineThread, configure_temporary
from shoal.node.embedding.feed import Feed
from shoal.node.embedding.member import Member, convert_member
from shoal.node.embedding.messaging import open_inbox
from shoal.node.messaging.values import Message
from shoal.node.node import Node
from shoal.protocol.address import format_host_port, split_host_port
from shoal.protocol.catalog.check import SERF_HEALTH_ID, CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId, parse_ulid

T = TypeVar("T")

Raised = tuple[type[BaseException] | None, BaseException | None, TracebackType | None]


@dataclass(frozen=True, slots=True)
class Instance:
    """An instance of a service, with the member that runs it."""

    member: Member
    service: Service
    status: CheckStatus
    """The worst status of its own checks and its member's; passing if there are none."""

    @property
    def address(self) -> str:
        """The address to connect to: `host:port` or `[IPv6]:port`, or the host alone if it has no port."""
        host = self.service.address or split_host_port(self.member.address)[0]
        return format_host_port(host, self.service.port) if self.service.port else host


class BaseCluster:
    """A cluster member that runs in a background thread.

    The program can sleep or block its own event loop, but a single call that holds the GIL for several seconds gets the
    member declared failed.

    The node keeps its state in the configured data directory. Short-lived processes, such as a web server's workers,
    should pass `is_temporary=True`: each then gets a temporary directory and a unique name suffix, and joins as a new
    member.
    """

    def __init__(self, config: Config, *, is_temporary: bool = False) -> None:
        self._config = config
        self._engine = EngineThread(config, configure_temporary if is_temporary else None)
        self._inbox: Feed[Message] | None = None
        self._inbox_lock = threading.Lock()

    @property
    def config(self) -> Config:
        """The configuration that the cluster was created with."""
        return self._config

    @property
    def _facade(self) -> Facade:
        return self._engine.facade

    def members(self, *statuses: Status) -> list[Member]:
        """Return all members, or those with the given statuses, oldest first. This never blocks.

        Raises:
            NodeEnded: the cluster is not started, or has ended, or belongs to the process that this was forked from.
        """
        self._engine.check()
        return [member for member in self._engine.view.members() if not statuses or member.status in statuses]

    def member(self, name: str) -> Member | None:
        """Return the member with this name or ID, or None. Raises the same errors as `members`."""
        return next((member for member in self.members() if name in (member.name, member.id)), None)

    @property
    def local(self) -> Member:
        """This node itself. Raises as `members`."""
        return next(member for member in self.members() if member.is_local)

    def read(self, function: Callable[[Node], T]) -> T:
        """Call a function with the `Node` in the node's thread, and return its result. The function must not block.

        Raises:
            NodeEnded: as `members`.
        """

        async def call(node: Node) -> T:
            return function(node)

        return self._engine.submit(call).result()

    def _share_inbox(self) -> Feed[Message]:
        """Return the feed that all readers of messages share, so that one that goes away takes no message with it."""
        self._engine.check()
        with self._inbox_lock:
            self._inbox = self._inbox or open_inbox(self._engine)
            return self._inbox


def identify(member: Member | str) -> str:
    """Return the ID of a member, or the name or ID that was given."""
    return member.id if isinstance(member, Member) else member


async def join(facade: Facade, addresses: Sequence[str], timeout_s: float) -> list[Attempt]:
    """Join through the addresses, and raise `ConnectionError` with the reasons if all of them fail."""
    report = await facade.cluster.join(addresses, timeout_s)
    if report.errors and not report.answered:
        raise ConnectionError("; ".join(report.errors))
    return list(report.attempts)


async def list_instances(facade: Facade, name: str) -> list[Instance]:
    """Return the instances of a service on live members, ordered by member name.

    Raises:
        CatalogUnavailable: the node is leaving in order to exit.
    """
    await facade.catalog.sync.require_readable(inf)
    found = []
    for node, services in facade.catalog.instances(name):
        view = None if node.is_external else facade.members.get(MemberId(parse_ulid(node.member_id)))
        if view is not None and (member := convert_member(view)).is_live:
            checks = NodeChecks(one for one in facade.catalog.checks_of(node) if one.check.id != SERF_HEALTH_ID)
            found += [
                Instance(member, one.value, checks.status(one.value)) for one in services if one.value.name == name
            ]
    return found
