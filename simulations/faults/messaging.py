"""What programs ask of their node: they fire events, send direct messages and start queries."""

from typing import ClassVar

from shoal.protocol.error import Backpressure
from shoal.protocol.wire.statement import CAN_TRANSFERS
from shoal.simulations.attackers.event_forger import EventForger
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import Node, World

RETRY_S = 0.1
"""How often a program checks whether its paused process runs again."""


class Fire(NodeFault, frozen=True):
    """Fire a burst of events. Under backpressure, wait as long as the engine says and continue."""

    can_cause_false_positives: ClassVar[bool] = False
    count: int = 1
    size: int = 20
    """The size of each payload, in bytes."""
    for_s: float = 0.0
    """After this time, the program gives up on the events that it has not been able to fire."""

    def apply_to(self, world: World, node: Node) -> None:
        self._fire(world, node, node.life, self.count, world.now + self.for_s)

    def _fire(self, world: World, node: Node, life: int, count: int, ends_at: float) -> None:
        if not node.running or node.life != life or world.now > ends_at:
            return
        if node.engine.standing.has_left:  # the engine would reject the events
            return
        wait_s = RETRY_S
        try:
            while count and world.now >= node.paused_until:
                world.messaging.fire(node, self.size)
                count -= 1
        except Backpressure as pressure:
            world.messaging.counts["events_backpressure"] += 1
            wait_s = max(wait_s, pressure.retry_after_s)
        if count:
            world.after(wait_s, lambda: self._fire(world, node, life, count, ends_at))

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node} fires {self.count} x {self.size} bytes of events"


class ForgeEvents(NodeFault, frozen=True):
    """Have a member forge and alter the event segments of others for a time."""

    for_s: float

    def apply_to(self, world: World, node: Node) -> None:
        world.watch(EventForger(world, node, self.for_s), routine=True)

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return f"n{self.node} forges the events of others for {self.for_s:g} s"


class SendMessage(NodeFault, frozen=True):
    """Send a direct message."""

    can_cause_false_positives: ClassVar[bool] = False
    to: int
    size: int
    timeout_s: float

    def apply_to(self, world: World, node: Node) -> None:
        if _is_ready(world, node) and self.to < len(world.nodes):
            world.messaging.send(node, world.nodes[self.to], self.size, self.timeout_s)

    @property
    def lasts_s(self) -> float:
        return self.timeout_s

    def text(self) -> str:
        return f"n{self.node} sends {self.size} bytes to n{self.to}"


class Ask(NodeFault, frozen=True):
    """Query every member that the node lists as live and that supports queries, including the node itself."""

    can_cause_false_positives: ClassVar[bool] = False
    response_size: int
    timeout_s: float
    declining: tuple[int, ...] = ()
    silent: tuple[int, ...] = ()
    """The nodes whose program neither responds nor declines."""

    def apply_to(self, world: World, node: Node) -> None:
        if not _is_ready(world, node):
            return
        members = node.engine.membership
        world.messaging.ask(
            node,
            [member.record.id for member in members if member.is_live and member.record.capabilities & CAN_TRANSFERS],
            self.timeout_s,
            response_size=self.response_size,
            declining=frozenset(other.id for other in world.nodes if other.index in self.declining),
            silent=frozenset(other.id for other in world.nodes if other.index in self.silent),
        )

    @property
    def lasts_s(self) -> float:
        return self.timeout_s

    def text(self) -> str:
        return f"n{self.node} queries all members for {self.response_size} bytes each"


def _is_ready(world: World, node: Node) -> bool:
    return node.running and world.now >= node.paused_until
