"""The same seed gives the same run of a sealed world, to the last event and the last byte."""

import os
import sys
from hashlib import blake2b

import pytest

from tests.simulations.world.sealed_cluster import sealed_world
from tests.support import ROOT, programs
from tests.support.effort import long_cases


def trace(seed: int) -> str:
    """Run loss, a cut, a crash, a pause and a new key; return a digest of all events and bytes."""
    world, transport = sealed_world(seed)
    wire = blake2b()
    transport.tap = lambda source, target, datagram: wire.update(datagram)
    nodes = world.cluster(6)
    world.network.loss = 0.1
    world.network.cut(nodes[:3], nodes[3:])
    world.run(20.0)
    world.network.heal()
    world.crash(nodes[5])
    world.pause(nodes[4], 3.0)
    transport.add_key(nodes[1])
    world.run(10.0)
    world.restart(nodes[5])
    world.run(10.0)
    return f"{world.digest.hexdigest()} {wire.hexdigest()} {world.schedule.events}"


@pytest.mark.slow
def test_sealed_trace_is_determined_by_the_seed() -> None:
    """A different seed must give a different trace, or the digest would prove nothing."""
    assert trace(7) == trace(7)
    assert trace(7) != trace(8)


@pytest.mark.slow
@pytest.mark.parametrize("hash_seed", ["1", *long_cases("4242")])
def test_sealed_determinism_does_not_depend_on_the_hash_seed(hash_seed: str) -> None:
    code = "from tests.simulations.world.test_sealed_determinism import trace; print(trace(7))"
    run = programs.run(
        sys.executable, "-c", code, cwd=ROOT, env={**os.environ, "PYTHONHASHSEED": hash_seed}, timeout_s=60, check=True
    )
    assert run.stdout.strip() == trace(7)
