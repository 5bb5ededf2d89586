"""Finds the nodes of a test cluster in this process, whoever starts them, and drops packets between them."""

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import trio

from shoal.embedding.trio_node import NODE_HOOKS, Node
from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.ulid import MemberId

RETRY_S = 0.1
"""How often a blocked dial checks whether the partition has healed."""


@dataclass(slots=True)
class Port:
    """A running node. Other threads may read these fields, but not call the node."""

    node: Node
    token: trio.lowlevel.TrioToken
    statuses: dict[str, Status]
    """Its member list by name, which is replaced as a whole."""

    def end(self, reason: str) -> None:
        """Stop the node without an announcement. Any thread may call this."""
        with suppress(trio.RunFinishedError):
            self.token.run_sync_soon(self.node.end, reason)

    async def follow_members(self) -> None:
        """Keep `statuses` current, but never ahead of the copy that a `Cluster` shows to the test."""
        while True:
            statuses = _read_statuses(self.node)
            await trio.lowlevel.checkpoint()  # the task that updates that copy was woken together with this one
            await trio.lowlevel.checkpoint()
            self.statuses = statuses
            if statuses == _read_statuses(self.node):
                await self.node.event_log.wait_members_changed()


def _read_statuses(node: Node) -> dict[str, Status]:
    return {node.member_list.shown_name(member): status for member, status in node.member_list.statuses()}


class Switch:
    """The network of the nodes that have one of `key_files`.

    A partition drops datagrams and leaves dials unanswered. Open connections stay open, as idle ones do in a real one.
    """

    def __init__(self) -> None:
        self.key_files: set[Path | None] = set()
        self.ports: dict[str, Port] = {}
        """By the node's name."""
        self.sides: list[frozenset[str]] = []
        """Each is cut off from all other nodes."""
        self._names: dict[Address, str] = {}
        self._pid = os.getpid()

    def __enter__(self) -> Switch:
        NODE_HOOKS.append(self._attach)
        return self

    def __exit__(self, *_: object) -> None:
        NODE_HOOKS.remove(self._attach)
        self.sides = []

    def separates(self, one: str, other: str) -> bool:
        """Return whether two nodes are on different sides."""
        return any((one in side) != (other in side) for side in self.sides)

    def known_names(self) -> set[str]:
        """Return the names of the nodes that run in this process, or have done so."""
        return set(self._names.copy().values())

    @contextmanager
    def _attach(self, node: Node, nursery: trio.Nursery) -> Iterator[None]:
        is_forked = os.getpid() != self._pid  # its copy of the sides would never change
        if is_forked or node.config.key_file not in self.key_files:
            yield
            return
        name = node.config.name
        port = Port(node, trio.lowlevel.current_trio_token(), _read_statuses(node))
        nursery.start_soon(port.follow_members)
        self._filter_traffic(node)
        self._names[node.address] = self._names[Address(*node.address)] = name  # these differ if it is dial-only
        self.ports.setdefault(name, port)
        try:
            yield
        finally:
            if self.ports.get(name) is port:
                del self.ports[name]

    def _filter_traffic(self, node: Node) -> None:
        send = node.driver.datagrams.send
        forward = node.driver.send_through_gateways
        connect = node.streams.connect
        reach = node.streams.reach

        def is_blocked(address: Address) -> bool:
            return self.separates(node.config.name, self._names.get(address, ""))

        def send_unless_blocked(datagram: bytes, to: Address) -> None:
            if not is_blocked(to):
                send(datagram, to)

        def forward_unless_blocked(to: MemberId, address: Address, datagram: bytes) -> None:
            if not is_blocked(address):
                forward(to, address, datagram)

        async def wait_for_path(address: Address, timeout_s: float) -> None:
            deadline = trio.current_time() + timeout_s
            while is_blocked(address):
                if trio.current_time() >= deadline:
                    raise TimeoutError(errno.ETIMEDOUT, "no response")
                await trio.sleep(RETRY_S)

        async def connect_unless_blocked(address: Address, timeout_s: float) -> trio.SocketStream:
            await wait_for_path(address, timeout_s)
            return await connect(address, timeout_s)

        async def reach_unless_blocked(to: MemberId | None, address: Address, timeout_s: float) -> trio.SocketStream:
            await wait_for_path(address, timeout_s)
            return await reach(to, address, timeout_s)

        node.driver.datagrams.send = send_unless_blocked  # type: ignore[method-assign]
        node.driver.send_through_gateways = forward_unless_blocked
        node.streams.connect = connect_unless_blocked  # type: ignore[method-assign]
        node.streams.reach = reach_unless_blocked  # type: ignore[method-assign]
