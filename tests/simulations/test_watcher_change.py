"""A dead host is known in time even if the watcher that got its heartbeats goes away, as in a rolling upgrade.

Each trial has its own victim and phase, and its own time between the change of the watcher and the death.
"""

from collections.abc import Callable
from functools import partial

import pytest

from shoal.protocol.swim.members.live_set import ring_position
from shoal.simulations.faults import Restart, Stop
from shoal.simulations.world import Node, World
from tests.simulations.playbook import failures, settled_ring
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

BOUND_S = 6.6
INTERRUPTED_BOUND_S = 7.5
"""A watcher that stops just before it would accuse the host takes its findings with it."""

type Change = Callable[[World, Node, Node], None]
"""Is given the victim's closest watcher, and the next."""


def leave(world: World, closest: Node, second: Node) -> None:
    world.leave(closest)


def stop(world: World, closest: Node, second: Node) -> None:
    Stop(closest.index).apply(world)


def restart(world: World, closest: Node, second: Node) -> None:
    Stop(closest.index).apply(world)
    world.after(1.0, lambda: Restart(closest.index).apply(world))


def restart_and_stop_the_next(world: World, closest: Node, second: Node) -> None:
    restart(world, closest, second)
    world.after(1.5, lambda: Stop(second.index).apply(world))


def stop_both(world: World, closest: Node, second: Node) -> None:
    Stop(closest.index).apply(world)
    Stop(second.index).apply(world)


def replace(world: World, closest: Node, second: Node) -> None:
    """Let a new member join as the closest watcher, and then stop the former one."""
    first = ring_position(closest.id)
    last = min((ring_position(node.id) for node in world.nodes if ring_position(node.id) > first), default=None)
    while True:
        newcomer = world.add()
        position = ring_position(newcomer.id)
        if position > first and (last is None or position < last):
            break
        world.crash(newcomer)
    world.join(newcomer, second)
    world.after(0.5, lambda: Stop(closest.index).apply(world))


def crash(world: World, closest: Node, second: Node) -> None:
    world.crash(closest)


def lose_power(world: World, closest: Node, second: Node) -> None:
    world.crash(closest, host=True)


EARLIEST_DEATH_S: dict[Change, float] = {
    leave: -1.0,
    stop: -1.0,
    restart: -1.0,
    crash: -1.0,
    replace: -0.5,
    lose_power: 1.2,
    stop_both: 0.0,
    restart_and_stop_the_next: 1.5,
}
"""From how long after each change the bound applies. An earlier death is a dead rack, or interrupts a probe."""


def time_last_verdict(seed: int, size: int, change: Change, death_after_s: float) -> float:
    """Return how long the bystanders take to declare a host failed that dies so long after the change."""
    world, victim, (*bystanders, second, closest) = settled_ring(size, seed)
    died_at = world.now + max(0.0, death_after_s)
    world.after(max(0.0, -death_after_s), partial(change, world, closest, second))
    world.after(max(0.0, death_after_s), partial(world.crash, victim, host=True))
    assert world.run_until(lambda: len(failures(bystanders, victim)) == len(bystanders), 60.0, 0.5) is not None
    return max(verdict.at for verdict in failures(bystanders, victim)) - died_at


@pytest.mark.parametrize("change", EARLIEST_DEATH_S)
@pytest.mark.parametrize(("size", "count"), [(10, 12), *long_cases((5, 60), (32, 12))])
def test_bound_holds_while_the_closest_watcher_goes_away(size, count, change):
    for seed in range(count):
        death_after_s = EARLIEST_DEATH_S[change] + 3.0 * seed / count
        assert time_last_verdict(seed, size, change, death_after_s) <= BOUND_S, seed


@pytest.mark.parametrize("change", [leave, stop, crash])
def test_next_watcher_repeats_an_interrupted_probe(change):
    for seed in range(12):
        death_after_s = -2.2 + seed / 10
        assert time_last_verdict(seed, 10, change, death_after_s) <= INTERRUPTED_BOUND_S, seed


@pytest.mark.parametrize("change", EARLIEST_DEATH_S)
def test_change_of_watcher_makes_no_suspect_of_a_running_host(change):
    for seed in range(2):
        world, host, (*bystanders, second, closest) = settled_ring(10, seed)
        incarnation = host.engine.local.record.incarnation
        change(world, closest, second)
        world.run(8.0)
        assert host.engine.local.record.incarnation == incarnation, "it had no accusation to refute"
        assert not failures(bystanders, host)
