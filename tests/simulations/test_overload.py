"""An overload of shared cores ends by itself, and no healthy member is declared failed."""

import pytest

from shoal.protocol.status import Status
from shoal.simulations.world import Node, ObjectTransport, World
from shoal.simulations.world.cpu import Cpu
from tests.simulations.playbook import all_alive, all_see, failures
from tests.support.effort import long_cases

JOIN_RETRY_S = 12.0


def shared_host(seed: int, size: int, slowdown: float) -> tuple[World, Cpu]:
    """Return a settled cluster on two cores."""
    world = World(seed, transport=ObjectTransport)
    world.settled(size)
    world.run(2.0)
    world.cpu = Cpu(world, cores=2, slowdown=slowdown)
    return world, world.cpu


def join_ten(world: World) -> None:
    """Start ten nodes that join through the first, and retry as an agent does."""

    def join(node: Node) -> None:
        if node.engine.membership.live_count == 1:
            world.deliver(node, 0.0, lambda _: world.join(node, world.nodes[0]))  # type: ignore[arg-type]
            world.after(JOIN_RETRY_S, lambda: join(node))

    for _ in range(10):
        join(world.add())


def busy_share(world: World, cpu: Cpu, duration_s: float) -> float:
    """Run the world, and return the utilization of its cores."""
    before_s = cpu.busy_s
    world.run(duration_s)
    return (cpu.busy_s - before_s) / duration_s


def assert_recovers(world: World, cpu: Cpu) -> None:
    assert busy_share(world, cpu, 6.0) > 0.9, "the cores were not overloaded"
    assert world.run_until(lambda: all_alive(world.nodes), 90.0, 1.0) is not None
    world.run(40.0)
    assert busy_share(world, cpu, 10.0) < 0.5
    assert len(failures(world.nodes)) == 0


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *long_cases(2, 3, 4, 5)])
def test_joins_while_members_are_paused(seed: int) -> None:
    world, cpu = shared_host(seed, 40, slowdown=12)
    for node in world.nodes[:3]:
        world.pause(node, 4.0)
    join_ten(world)
    world.run(3.0)
    assert_recovers(world, cpu)


@pytest.mark.long
def test_growth_to_160_members_in_batches_of_ten() -> None:
    world, cpu = shared_host(1, 130, slowdown=3)
    join_ten(world)
    for _ in range(2):
        world.run(6.0)
        join_ten(world)
    assert_recovers(world, cpu)


@pytest.mark.slow
def test_hung_process_is_still_declared_failed() -> None:
    world, _ = shared_host(1, 40, slowdown=12)
    *others, hung = world.nodes
    world.pause(hung, 1_000.0)
    join_ten(world)
    assert world.run_until(lambda: all_see(others, hung, Status.FAILED), 120.0, 1.0) is not None
    assert {change.id for change in failures(world.nodes)} == {hung.id}
