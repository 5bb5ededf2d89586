"""What a cluster offers to programs on asyncio and to those on threads: reading, and what both ask the engine for."""

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from types import TracebackType
from typing import Final, TypeVar

import trio

from shoal.node.cluster.attempt import Attempt
from shoal.node.config.config import Config
from shoal.node.embedding.engine_thread import EngineThread, configure_temporary
from shoal.node.embedding.member import Member, read_member
from shoal.node.node import Node
from shoal.protocol.address import format_host_port, split_host_port
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.service import Service
from shoal.protocol.status import Status

T = TypeVar("T")

WORST_FIRST: Final = (CheckStatus.CRITICAL, CheckStatus.WARNING, CheckStatus.PASSING)

Raised = tuple[type[BaseException] | None, BaseException | None, TracebackType | None]


@dataclass(frozen=True, slots=True)
class Instance:
    """A service of one member."""

    member: Member
    service: Service
    status: CheckStatus
    """The worst of its checks and of its member's; without a check it is passing."""

    @property
    def address(self) -> str:
        """Where it is reached: `host:port` or `[IPv6]:port`, or the host alone if it has no port."""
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

    @property
    def config(self) -> Config:
        """The configuration that it was made with."""
        return self._config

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
        """Call a function with the node itself, in its thread, and wait for the result: it must be quick.

        Raises:
            NodeEnded: as `members`.
        """

        async def call(node: Node) -> T:
            return function(node)

        return self._engine.submit(call).result()


async def wait_joined(node: Node, timeout_s: float) -> None:
    """Wait until a node knows another live member; a node without seeds is the first, and need not wait.

    Raises:
        TimeoutError: it does not within that time; the text is the reason.
    """
    if not (node.config.join or node.knows_anybody):
        return
    with trio.move_on_after(timeout_s) as scope:
        while node.membership.live_count <= 1:
            await node.event_log.wait_above(node.event_log.index)
    if scope.cancelled_caught:
        raise TimeoutError(node.unjoined_reason or f"no other member is alive after {timeout_s:g} s")


async def join(node: Node, addresses: Sequence[str], timeout_s: float) -> list[Attempt]:
    """Join through some addresses; return the result of each.

    Raises:
        ConnectionError: no member answered at any of them; the text has the reasons.
    """
    attempts = await node.join(addresses, timeout_s)
    if attempts and not any(attempt.joined or attempt.is_self for attempt in attempts):
        raise ConnectionError("; ".join(attempt.reason for attempt in attempts))
    return attempts


async def set_tags(node: Node, changed: Mapping[str, str], deleted: Sequence[str]) -> dict[str, str]:
    """Change the node's tags, and return all."""
    return await node.set_tags(dict(changed), deleted)


async def list_instances(node: Node, name: str) -> list[Instance]:
    """Return the instances of a service at live members, by member.

    Raises:
        CatalogUnavailable: the node is leaving in order to exit.
    """
    await node.catalog_sync.require_readable(inf)
    found = []
    for member in node.catalog.members():
        if not member.is_live:
            continue
        facts = node.catalog.of(member.id)
        by_service: dict[str, set[CheckStatus]] = defaultdict(set)
        for check in (held.value for held in facts.checks.values()):
            by_service[check.service_id].add(check.status)
        for service in (held.value for held in facts.services.values()):
            if service.name == name:
                statuses = by_service[""] | by_service[service.id]
                status = next((one for one in WORST_FIRST if one in statuses), CheckStatus.PASSING)
                found.append(Instance(read_member(node, member), service, status))
    return found
