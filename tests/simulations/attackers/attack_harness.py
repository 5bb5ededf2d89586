"""A settled cluster with one attacker, and the attack's impact."""

from shoal.protocol.swim.settings import Settings
from shoal.simulations.attackers import ATTACKERS, Attacker, Impact
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.sealed_transport import SealedTransport

ATTACKER = 0
"""The index of the node that attacks."""


class AttackHarness:
    """A small converged cluster whose first node attacks."""

    def __init__(
        self, kind: str, size: int = 5, *, seed: int = 1, settings: Settings | None = None, encode: bool = False
    ) -> None:
        transport = SealedTransport if encode else ObjectTransport
        self.world = World(seed, settings or Settings.lan(), transport=transport)
        self.nodes = self.world.cluster(size)
        self.world.run(3.0)
        self.impact = Impact.of(self.world)
        self.kind = kind
        self.attacker: Attacker | None = None

    def attack(self, for_s: float, pace: float) -> Attacker:
        """Run the attack to completion."""
        attacker = self.begin(for_s, pace)
        self.world.run(for_s + 0.1)
        return attacker

    def begin(self, for_s: float, pace: float) -> Attacker:
        """Begin the attack."""
        attacker = ATTACKERS[self.kind](self.world, self.nodes[ATTACKER], for_s, pace)
        self.impact.add(attacker)
        attacker.begin()
        return attacker

    @property
    def healthy(self) -> list[Node]:
        """The nodes that do not attack."""
        return self.nodes[1:]

    def forgeries_held(self) -> int:
        """Count the member entries at healthy nodes that have a forged record."""
        forged = self.impact.forged
        return sum(member.record.raw in forged for node in self.healthy for member in node.engine.membership)
