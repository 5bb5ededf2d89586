"""The fault that turns a member into an insider attacker."""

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
    """Datagrams or streams per second."""
    focus: int = FOCUS
    """The number of simultaneous victims, or of fake members in a Sybil attack."""

    def apply_to(self, world: World, node: Node) -> None:
        """Start the attack unless the process is down or already attacking. It ends on time or with the process."""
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
