"""A small world with all checkers, and their reports."""

from types import SimpleNamespace

from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim, Packet
from shoal.simulations.checkers import ALL_CHECKERS, Watch
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport


class CheckerHarness:
    """A cluster of the lan profile that every checker watches from the first step."""

    def __init__(self, size: int = 5, seed: int = 1, settings: Settings | None = None) -> None:
        self.world = World(seed, settings or Settings.lan(), transport=ObjectTransport)
        self.watch = Watch(self.world, ALL_CHECKERS)
        self.world.watch(self.watch, routine=True)
        self.nodes = self.world.cluster(size)
        """Start a cluster that has been converged for a few seconds."""

    def complainers(self) -> set[str]:
        """Finish the run, and return the names of the checkers that reported a violation."""
        return {violation.checker for violation in self.watch.finish()}

    def crash(self, node: Node, run_s: float = 40.0) -> None:
        """Kill a node, and run until the others detect it."""
        self.world.crash(node)
        self.world.run(run_s)

    def receive(self, sender: Node, target: Node, *claims: Claim) -> None:
        """Have a node receive claims in a datagram, without a check of their signatures."""
        packet = Packet((), claims)
        effects = target.engine.handle_packet(target.now(self.world.now), sender.id, packet)
        self.world.perform(target, "packet", effects, claims, packet)


class UnawareOfLeave:
    """An engine's context, for a component that is to behave as if its node had not left."""

    def __init__(self, context):
        self._context = context
        self.standing = SimpleNamespace(has_left=False, is_waiting=False)

    def __getattr__(self, name):
        return getattr(self._context, name)
