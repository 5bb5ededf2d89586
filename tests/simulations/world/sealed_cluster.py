"""Clusters whose messages are sealed, for the tests of this folder."""

from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport


def sealed_world(seed: int = 1) -> tuple[World, SealedTransport]:
    """Return an empty world of the local profile, and its transport."""
    world = World(seed, Settings.local(), transport=SealedTransport)
    transport = world.transport
    assert isinstance(transport, SealedTransport)
    return world, transport


def sealed_cluster(size: int = 5, seed: int = 1) -> tuple[World, SealedTransport, list[Node]]:
    """Like `sealed_world`, with a converged cluster."""
    world, transport = sealed_world(seed)
    return world, transport, world.cluster(size)
