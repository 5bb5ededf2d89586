"""What watchers see of a run: each input of each engine, with its effects."""

from dataclasses import dataclass
from typing import Protocol

from shoal.protocol.swim.effects import Effect
from shoal.protocol.wire.message import Claim
from shoal.simulations.world.node import Node


@dataclass(slots=True)
class Step:
    """One call of one engine. `at` is virtual time."""

    at: float
    node: Node
    kind: str
    """`packet`, `timer`, `stream`, `start`, or the name of the request made of the engine."""
    effects: list[Effect]
    claims: tuple[Claim, ...] = ()
    """The claims that came in with it."""
    detail: object = None
    """The packet, or the stream's message."""


class Watcher(Protocol):
    """A read-only observer of a run."""

    def see_step(self, step: Step) -> None:
        """Observe a step after the engine has handled the input, but before its effects are carried out."""

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Observe an action on a node or the network, such as a crash, partition or restart."""
