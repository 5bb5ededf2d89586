"""Simulated processes that share cores."""

import pytest

from shoal.simulations.world import ObjectTransport, World
from shoal.simulations.world.cpu import Cpu
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive, failures


@pytest.mark.parametrize(("cores", "expected_s"), [(1, [0.9, 1.8, 1.8]), (3, [0.3, 0.75, 0.75])])
def test_input_waits_for_a_fair_share_of_the_cores(cores: int, expected_s: list[float]) -> None:
    world = World(1, transport=ObjectTransport)
    nodes = [world.add() for _ in range(3)]
    world.cpu = Cpu(world, cores)
    handled_at: list[float] = []
    for node, cost_s in zip(nodes, (0.3, 0.75, 0.75), strict=True):
        world.cpu.charge(node, cost_s)
        world.deliver(node, 0.0, lambda _: handled_at.append(world.now))
    world.run(2.0)
    assert handled_at == pytest.approx(expected_s, abs=0.02)


@pytest.mark.parametrize("transport", [ObjectTransport, SealedTransport])
def test_busy_processes_resume_after_other_faults(transport: type[ObjectTransport | SealedTransport]) -> None:
    world = World(1, transport=transport)
    world.cpu = Cpu(world, cores=2)
    nodes = world.cluster(4)
    for node in nodes:
        world.cpu.charge(node, 0.3)
    world.pause(nodes[0], 1.0)
    world.block(nodes[1], 0.2)
    world.crash(nodes[2])
    world.restart(nodes[2])
    world.run(15.0)
    probes = [node.engine.counters.probes for node in nodes]
    world.run(5.0)
    assert all(node.engine.counters.probes > before for node, before in zip(nodes, probes, strict=True))
    assert all_alive(nodes)
    assert not failures(nodes)
