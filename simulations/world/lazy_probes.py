"""A fast path that resolves probes between healthy nodes without creating packets.

In a large steady cluster, nearly all events are pings and acks between nodes that agree. The engine calls this module
before sending a ping. If both nodes are healthy and share a view, and the network is lossless, the probe succeeds with
a sampled round-trip time. The target is still woken, because a ping triggers its own probe. All other probes are sent
normally, and so is every heartbeat.

This is only for worlds without watchers that measure time and cost. Campaigns send every packet.
"""

from functools import partial

from shoal.protocol.swim.detector.probe import SettleProbe
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node
from shoal.simulations.world.world import World


class LazyProbes:
    """Resolves the probes of one world."""

    def __init__(self, world: World) -> None:
        self._world = world

    def of(self, index: int) -> SettleProbe:
        """Return the callback that a node's engine calls before sending a ping."""
        return partial(self._settle, index)

    def _settle(self, index: int, now: float, id: MemberId) -> float | None:
        """Return the round-trip time in seconds of a probe that is sure to succeed, or None if it must be sent."""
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
        node.engine.anti_entropy.consider_hash(now, id, node.engine.membership.hash.hint)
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
    """Return whether an ack would carry only the shared view hash, which covers all accusations."""
    own, other = node.engine, target.engine
    held, theirs = own.membership, other.membership
    return (
        target.running
        and held.hash.hint == theirs.hash.hint
        and not (other.context.standing.has_left or other.context.awareness.score or theirs.admission.excess)
        and not (own.gossip.has_broadcasts or other.gossip.has_broadcasts)
        and theirs.is_live(node.id)
    )
