"""Detection times in the `lan` profile: virtual seconds from a fault until the last member's verdict.

A change that gives slow members more time must not also give it to dead ones. Each fault is therefore measured in a
settled cluster, and just after the events that make a healthy member look slow. Only a hang after a refutation is meant
to take longer: three times the shortest timeout.
"""

from collections.abc import Callable, Iterator
from statistics import median

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, ObjectTransport, World
from shoal.simulations.world.node import Clock
from tests.simulations.playbook import HOUR_S, all_alive, all_see, changes, failures

SEEDS = range(1, 6)
STEP_S = 0.05
LIMIT_S = 120.0

Prelude = Callable[[World, list[Node]], Node]
"""Acts on a settled cluster, and returns the victim."""
Fault = Callable[[World, Node], None]


def settled(world: World, nodes: list[Node]) -> Node:
    return nodes[-1]


def after_join(world: World, nodes: list[Node]) -> Node:
    victim = world.add()
    world.join(victim, nodes[0])
    return victim


def after_restart(world: World, nodes: list[Node]) -> Node:
    victim = nodes[-1]
    world.crash(victim)
    world.run(0.5)
    world.restart(victim)
    return victim


def after_tags(world: World, nodes: list[Node]) -> Node:
    victim = nodes[-1]
    world.perform_request(victim, victim.engine.set_tags(victim.now(world.now), {"role": "db"}, ()))
    return victim


def after_pause(world: World, nodes: list[Node]) -> Node:
    """Pause the victim until a second after it is first suspected, so that it has to refute."""
    victim = nodes[-1]
    while not any(changes(node, ChangeKind.SUSPECT, victim) for node in nodes):
        world.pause(victim, 2 * STEP_S)
        world.run(STEP_S)
    world.pause(victim, 1.0)
    world.run(1.0)
    return victim


def hang(world: World, victim: Node) -> None:
    world.pause(victim, HOUR_S)


def kill(world: World, victim: Node) -> None:
    world.crash(victim)


def power_cut(world: World, victim: Node) -> None:
    world.crash(victim, host=True)


def detection_s(size: int, fault: Fault, prelude: Prelude, seed: int) -> float:
    """Apply a fault one second after all members have heard of the prelude, and time the last verdict."""
    world = World(seed, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(size, [Clock(offset_s=HOUR_S) for _ in range(size)])  # all records are an hour old
    world.run(2.0)
    victim = prelude(world, nodes)
    assert world.run_until(lambda: all_alive(world.nodes), LIMIT_S, STEP_S) is not None
    world.run(1.0)
    assert not failures(world.nodes)

    fault(world, victim)
    took_s = world.run_until(lambda: all_see(world.nodes, victim, Status.FAILED), LIMIT_S, STEP_S)
    assert took_s is not None
    assert {change.id for change in failures(world.nodes)} == {victim.id}
    return took_s


SIZES = (5, 30, 70)
MARKS = {5: [], 30: [pytest.mark.slow], 70: [pytest.mark.long]}
# fmt: off
EXPECTED_S = {
    #                           5 members   30 members   70 members
    (hang, settled):            ((5, 8),    (6.9, 10),   (8.3, 11.5)),
    (hang, after_join):         ((5, 8),    (6.9, 10),   (8.3, 11.5)),
    (hang, after_restart):      ((5, 8),    (6.9, 10),   (8.3, 11.5)),
    (hang, after_tags):         ((5, 8),    (6.9, 10),   (8.3, 11.5)),
    (hang, after_pause):        ((12, 18),  (17, 24),    (22, 29)),
    (kill, settled):            ((3, 4),    (3, 4),      (3, 4)),
    (kill, after_join):         ((3, 4),    (3, 4),      (3, 4)),
    (kill, after_restart):      ((3, 4),    (3, 4),      (3, 4)),
    (kill, after_tags):         ((3, 4),    (3, 4),      (3, 4)),
    (kill, after_pause):        ((3, 4),    (3, 4),      (3, 4)),
    (power_cut, settled):       ((5, 8),    (5, 8),      (5, 8.5)),
    (power_cut, after_join):    ((5, 8),    (5, 8),      (5, 8.5)),
    (power_cut, after_restart): ((5, 8),    (5, 8),      (5, 8.5)),
    (power_cut, after_tags):    ((5, 8),    (5, 8),      (5, 8.5)),
    (power_cut, after_pause):   ((5, 9),    (6.9, 13),   (8.3, 14)),
}
# fmt: on
"""The range of the median over `SEEDS`. A single run can take much longer, if a member misses a confirmation."""


def cases() -> Iterator[object]:
    for (fault, prelude), ranges in EXPECTED_S.items():
        for size, range_s in zip(SIZES, ranges, strict=True):
            name = f"{fault.__name__}-{prelude.__name__}-{size}"
            yield pytest.param(size, fault, prelude, range_s, id=name, marks=MARKS[size])


@pytest.mark.parametrize(("size", "fault", "prelude", "range_s"), list(cases()))
def test_detection_time(size: int, fault: Fault, prelude: Prelude, range_s: tuple[float, float]) -> None:
    shortest_s, longest_s = range_s
    times_s = [detection_s(size, fault, prelude, seed) for seed in SEEDS]
    assert shortest_s <= median(times_s) <= longest_s, times_s
