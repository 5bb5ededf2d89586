"""The same seed gives the same run, to the last event."""

import os
import sys
from hashlib import blake2b

import pytest

from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.support import ROOT
from tests.support.effort import long_cases
from tests.support.programs import run


def trace(seed: int) -> str:
    """Run packet loss, a partition, a crash, a pause, a leave and a restart. Return a digest of all events."""
    world = World(seed, Settings.local(), transport=ObjectTransport)
    nodes = world.cluster(9)
    world.network.loss = 0.1
    world.network.cut(nodes[:3], nodes[3:])
    world.run(20.0)
    world.network.heal()
    world.crash(nodes[8])
    world.pause(nodes[7], 5.0)
    world.perform_request(nodes[6], nodes[6].engine.leave(world.now))
    world.run(20.0)
    world.restart(nodes[8])
    world.join(nodes[6], nodes[0])
    world.run(20.0)
    lines = [f"{node.sent} {node.joins} {node.changes}" for node in nodes]
    return blake2b("\n".join([*lines, str(world.schedule.events)]).encode()).hexdigest()


@pytest.mark.slow
def test_determinism_same_seed_same_trace() -> None:
    """A different seed must give a different trace, or the digest would prove nothing."""
    assert trace(7) == trace(7)
    assert trace(7) != trace(8)


@pytest.mark.end_to_end
@pytest.mark.parametrize("hash_seed", ["1", *long_cases("4242")])
def test_determinism_does_not_depend_on_the_hash_seed(hash_seed: str) -> None:
    code = "from tests.simulations.campaign.test_determinism import trace; print(trace(7))"
    done = run(
        sys.executable, "-c", code, cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": hash_seed}, timeout_s=60, check=True
    )
    assert done.stdout.strip() == trace(7)
