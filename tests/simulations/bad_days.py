"""Failures that follow or accompany pauses and stalls, in the `lan` profile. Each function plays one seed."""

from random import Random

from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import ObjectTransport, World
from shoal.simulations.world.node import Clock

HOUR_S = 3_600.0
STEP_S = 0.05
STALL_S = 0.3
LIMIT_S = 120.0


def settle(seed, size):
    world = World(seed, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(size, [Clock(offset_s=HOUR_S) for _ in range(size)])
    world.run(2.0)
    return world, nodes


def verdicts(nodes):
    return [change for node in nodes for change in node.changes if change.kind is ChangeKind.FAILED]


def cut_power(world, victims):
    """Kill some hosts, and return the seconds until each verdict, in order. Nobody else may be declared failed."""
    began_at = world.now
    for victim in victims:
        world.crash(victim, host=True)
    survivors = [node for node in world.nodes if node.running]
    world.run_until(lambda: all(one.engine.membership.live_count == len(survivors) for one in survivors), LIMIT_S, 0.5)
    found = verdicts(survivors)
    assert sorted(change.id for change in found) == sorted([victim.id for victim in victims] * len(survivors))
    return sorted(change.at - HOUR_S - began_at for change in found)


def stall(world, node):
    """Pause a node just before its next timer, since it would not notice a pause between two."""
    world.run(max(0.0, node.engine.context.timers.next_at() - node.now(world.now) - 0.001))
    world.pause(node, STALL_S)
    world.run(STALL_S + STEP_S)


def keep_stalling(world, seed, longest_s):
    """Make every host stall about every 3 s from now on."""
    rng = Random(seed)

    def pause(node):
        if node.running:
            world.pause(node, rng.uniform(STALL_S, longest_s))
            world.schedule.plan(world.now + rng.uniform(1.5, 4.5), pause, node)

    for node in world.nodes:
        world.schedule.plan(world.now + rng.uniform(0.0, 3.0), pause, node)


def rack_after_pause(seed, size=20, loss=0.0):
    """A host pauses until it is suspected, and refutes. Three seconds later, its rack dies."""
    world, nodes = settle(seed, size)
    world.network.loss = loss
    paused = nodes[0]
    while not any(node.engine.suspicions.suspicion(paused.id) for node in nodes):
        world.pause(paused, 2 * STEP_S)
        world.run(STEP_S)
    world.pause(paused, Random(seed).uniform(0.0, 0.6))  # the longer, the more members see its port accept
    world.run(3.0)
    return cut_power(world, nodes[: size // 4])


def host_after_stalls(seed, size=100):
    """One member has five stalls, and then another host dies."""
    world, nodes = settle(seed, size)
    for _ in range(5):
        stall(world, nodes[-1])
    return cut_power(world, nodes[:1])


def rack_during_stalls(seed, size=20, longest_s=STALL_S):
    world, nodes = settle(seed, size)
    keep_stalling(world, seed, longest_s)
    world.run(10.0)
    return cut_power(world, nodes[: size // 4])


def false_verdicts_of_an_outage(seed, size=20):
    """A quarter of the hosts are cut off for 3 s, with 10% loss and stalls. Return the number of verdicts."""
    world, nodes = settle(seed, size)
    world.network.loss = 0.1
    keep_stalling(world, seed, 0.4)
    world.run(10.0)
    world.network.cut(nodes[: size // 4], nodes[size // 4 :])
    world.run(3.0)
    world.network.heal()
    world.run(15.0)
    return len(verdicts(nodes))
