"""Probes between calm nodes, settled at once: the answer is known, so no packets are made for it.

In a large steady cluster nearly all events are pings and acks of nodes that agree. The engine asks here before it sends
a ping. Where both nodes are well and hold the same, and the network loses nothing, the round trip is drawn as for
packets and the probe has succeeded; the other node is still woken, as it begins its own probe then. Anything else is
sent as ever.

Only for worlds that nobody watches, and that measure time and cost: campaigns send every packet.
"""

from functools import partial

from shoal.protocol.swim.detector.probe import SettleProbe
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node
from shoal.simulations.world.world import World


class LazyProbes:
    """Settles the probes of one world."""

    def __init__(self, world: World) -> None:
        self._world = world

    def of(self, index: int) -> SettleProbe:
        """Return what the engine of a node asks before it sends a ping."""
        return partial(self._settle, index)

    def _settle(self, index: int, now: float, id: MemberId) -> float | None:
        """Return the round trip of a probe that succeeds for certain, in seconds; None where it has to be sent."""
        world = self._world
        node, target = world.nodes[index], world.by_id.get(id)
        if target is None or world.watchers or not world.network.is_calm or not _can_agree(node, target):
            return None
        virtual, latency = world.schedule.now, world.network.latency
        if virtual < max(target.paused_until, target.blocked_until, node.blocked_until):
            return None
        there_s, back_s = latency.draw(world.rng), latency.draw(world.rng)
        node.sent += 1
        target.sent += 1
        node.engine.streams.consider_hash(now, id, node.engine.membership.hash.hint)
        world.schedule.plan(virtual + there_s, self._wake, (target, target.life))
        return there_s + back_s

    def _wake(self, pinged: tuple[Node, int]) -> None:
        node, life = pinged
        if node.running and node.life == life:
            engine, now = node.engine, node.now(self._world.schedule.now)
            engine.check_stall(now)
            engine.prober.begin_early(now)  # as after answering a real ping
            self._world.perform(node, "packet", engine.context.drain())


def _can_agree(node: Node, target: Node) -> bool:
    """Return whether an ack would hold nothing but the view hash of both, which covers all accusations."""
    own, other = node.engine, target.engine
    held, theirs = own.membership, other.membership
    return (
        target.running
        and held.hash.hint == theirs.hash.hint
        and not (other.context.silent or other.context.awareness.score or theirs.admission.excess)
        and not (own.gossip.has_broadcasts or other.gossip.has_broadcasts)
        and theirs.is_live(node.id)
    )
