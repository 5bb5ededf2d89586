"""Faults that publish, change and remove a member's facts."""

from typing import ClassVar

from shoal.protocol.error import InvalidRequest
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import World
from shoal.simulations.world.node import Node


class FactFault(NodeFault, frozen=True):
    """A fault that changes a running node's facts. Changes that exceed the limits are rejected."""

    can_cause_false_positives: ClassVar[bool] = False

    def apply_to(self, world: World, node: Node) -> None:
        if not node.running:
            return
        try:
            self.change(world, node)
        except InvalidRequest:
            world.notify("fact-refused", node)

    def change(self, world: World, node: Node) -> None:
        """Put or remove facts."""
        raise NotImplementedError


class PutFact(FactFault, frozen=True):
    """Put a new value under a key."""

    key: str
    size: int = 100
    """The size of the value, in bytes."""

    def change(self, world: World, node: Node) -> None:
        world.put_fact(node, self.key.encode(), _value(world, self.size))

    def text(self) -> str:
        return f"n{self.node} publishes {self.key} ({self.size} bytes)"


class RemoveFact(FactFault, frozen=True):
    """Remove a fact."""

    key: str

    def change(self, world: World, node: Node) -> None:
        world.put_fact(node, self.key.encode(), None)

    def text(self) -> str:
        return f"n{self.node} removes {self.key}"


class PutFacts(FactFault, frozen=True):
    """Publish many facts at once."""

    count: int
    size: int = 100

    def change(self, world: World, node: Node) -> None:
        for number in range(self.count):
            world.put_fact(node, _key(number), _value(world, self.size))

    def text(self) -> str:
        return f"n{self.node} publishes {self.count} facts of {self.size} bytes each"


class RemoveFacts(FactFault, frozen=True):
    """Remove facts published by `PutFacts`, if they exist."""

    count: int

    def change(self, world: World, node: Node) -> None:
        for number in range(self.count):
            world.put_fact(node, _key(number), None)

    def text(self) -> str:
        return f"n{self.node} removes {self.count} bulk facts"


def _key(number: int) -> bytes:
    return b"many/%d" % number


def _value(world: World, size: int) -> bytes:
    """Return a value that depends on the current time."""
    return f"{world.now:.6f}".encode().ljust(size, b".")[: max(1, size)]
