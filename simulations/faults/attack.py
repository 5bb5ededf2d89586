"""What a member does that holds the cluster key and means harm."""

from typing import Literal

from shoal.simulations.attackers import ATTACKERS, Impact
from shoal.simulations.attackers.attacker import FOCUS
from shoal.simulations.attackers.malicious_engine import MaliciousEngine
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import Node, World

AttackKind = Literal[
    "boaster", "crowd", "equivocator", "flooder", "forger", "liar", "replayer", "slow_stream", "stubborn", "watcher"
]


class Attack(NodeFault, frozen=True):
    """Have a member's process attack for a time."""

    kind: AttackKind
    for_s: float
    pace: float = 100.0
    """Datagrams, or streams, a second."""
    focus: int = FOCUS
    """How many others it is after at a time; of a crowd, how many it makes up."""

    def apply_to(self, world: World, node: Node) -> None:
        """Begin, if the process runs and does not attack yet; it ends by itself, or with the process."""
        if not node.running or isinstance(node.engine, MaliciousEngine):
            return
        attacker = ATTACKERS[self.kind](world, node, self.for_s, self.pace, self.focus)
        Impact.of(world).add(attacker)
        world.notify("attack", node, self.kind)
        attacker.begin()

    @property
    def lasts_s(self) -> float:
        return self.for_s

    def text(self) -> str:
        return (
            f"n{self.node} attacks ({self.kind.replace('_', ' ')}) for {self.for_s:g} s at {self.pace:g} datagrams "
            "per second"
        )
