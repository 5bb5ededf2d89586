"""A settled cluster for attacks on the keyring."""

from shoal.protocol.swim.sync.reasons import Pool, SyncReason
from shoal.protocol.ulid import MemberId
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.world.sealed_cluster import sealed_cluster

SETTLED_S = 70.0
"""By this time all members have known each other for a minute."""
Cluster = tuple[World, SealedTransport, list[Node]]


def settled(size: int, seed: int = 1) -> Cluster:
    """Return a converged cluster."""
    world, transport, nodes = sealed_cluster(size, seed)
    world.run(SETTLED_S)
    return world, transport, nodes


def dial_sync(world: World, node: Node, target: MemberId) -> None:
    """Begin a sync at once, though the node may have done so a moment ago."""
    node.engine.syncs.limiter.began_at[Pool.REPAIR] = float("-inf")
    node.engine.syncs.request(node.now(world.now), target, SyncReason.RECONNECTED)
    world.perform(node, "dial", node.engine.context.drain())
