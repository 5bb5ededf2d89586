"""In the `lan` profile, every member knows of a dead host within 6.4 s, and no outage below 4.85 s fails a member.

Each trial has its own victim and phase, because the time depends on where the fault falls between two heartbeats.
"""

from statistics import median

import pytest

from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.simulations.world import Latency, Node, ObjectTransport, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import HOUR_S, all_alive, failures, settled_ring
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

BOUND_S = 6.4
TOLERATED_S = 4.85

trials = pytest.mark.parametrize(("size", "count"), [(5, 30), (32, 8), *long_cases((5, 100), (32, 100), (100, 100))])
few_trials = pytest.mark.parametrize(("size", "count"), [(5, 5), *long_cases((5, 100), (32, 20), (100, 3))])


def time_last_verdict(world: World, victim: Node, others: list[Node]) -> float:
    began = world.now
    assert world.run_until(lambda: len(failures(others, victim)) == len(others), 60.0, 0.5) is not None
    return max(change.at for change in failures(others)) - began


@trials
def test_every_member_knows_of_a_dead_host_within_the_bound(size, count):
    for seed in range(count):
        world, victim, others = settled_ring(size, seed)
        world.crash(victim, host=True)
        assert time_last_verdict(world, victim, others) <= BOUND_S, seed


@pytest.mark.parametrize("seed", [1, *long_cases(2, 3, 4, 5)])
def test_bound_holds_where_addresses_must_first_be_validated(seed):
    """Half of the members have no watch connections, so a watcher is often not the predecessor that probes."""
    world = World(seed, Settings.lan(), transport=SealedTransport)
    nodes = [world.add(settings=Settings.lan(watch_connections=bool(index % 2))) for index in range(24)]
    for node in nodes[1:]:
        world.join(node, nodes[0])
    world.run(5.0)
    for node in nodes[1::2]:
        watches = [other.engine.watches.get(node.id) for other in nodes]
        assert any(watch and watch.heartbeat_at >= world.now - 1.1 for watch in watches), node.name
    world.crash(nodes[1], host=True)
    assert time_last_verdict(world, nodes[1], [nodes[0], *nodes[2:]]) <= BOUND_S


@pytest.mark.parametrize("seed", range(4))
def test_bound_returns_after_the_closest_watcher_has_died(seed):
    world, victim, (*others, watcher) = settled_ring(12, seed)
    world.crash(watcher, host=True)
    world.run(5.0)
    world.crash(victim, host=True)
    assert time_last_verdict(world, victim, others) <= BOUND_S


@trials
def test_no_member_is_left_waiting_for_a_confirmation_of_a_frozen_process(size, count):
    """Random probes find the accusers, so only the median has a limit. A member that missed one would be 10 s late."""
    times_s = []
    for seed in range(count):
        world, victim, others = settled_ring(size, seed)
        world.pause(victim, HOUR_S)
        times_s.append(time_last_verdict(world, victim, others))
        verdicts_at = [change.at for change in failures(others)]
        assert max(verdicts_at) - min(verdicts_at) <= 1.0, seed
    assert median(times_s) <= suspicion_shortest_s(4, size, 1.0) + 2.2


@trials
@pytest.mark.parametrize("is_pause", [False, True], ids=["outage", "pause"])
def test_tolerated_outage_fails_nobody(size, count, is_pause):
    for seed in range(count):
        world, victim, others = settled_ring(size, seed)
        if is_pause:
            world.pause(victim, TOLERATED_S)
        else:
            world.network.cut([victim], others)
        world.run(TOLERATED_S)
        world.network.heal()
        world.run(2.0)
        assert world.run_until(lambda world=world: all_alive(world.nodes), 60.0, 0.5) is not None
        assert not failures(world.nodes), seed


def lose_a_fifth(world: World, victim: Node, others: list[Node]) -> None:
    world.network.loss = 0.2


def cut_from_watcher(world: World, victim: Node, others: list[Node]) -> None:
    world.network.cut([victim], others[-1:])


def cut_toward_watcher(world: World, victim: Node, others: list[Node]) -> None:
    world.network.cut([victim], others[-1:], both_ways=False)


def cut_from_all_neighbors(world: World, victim: Node, others: list[Node]) -> None:
    world.network.cut([victim], [others[0], others[-1]])


def slow_down(world: World, victim: Node, others: list[Node]) -> None:
    """Let the victim run for a tenth of a second in every two."""
    for at in range(0, 60, 2):
        world.after(at, lambda: world.pause(victim, 1.9))


@few_trials
@pytest.mark.parametrize(
    "fault", [lose_a_fifth, cut_from_watcher, cut_toward_watcher, cut_from_all_neighbors, slow_down]
)
def test_missing_heartbeats_fail_no_healthy_member(size, count, fault):
    for seed in range(count):
        world, victim, others = settled_ring(size, seed)
        fault(world, victim, others)
        world.run(60.0)
        assert not failures(world.nodes), seed


@pytest.mark.parametrize("seed", range(3))
def test_heartbeats_that_a_slow_link_delays_cause_no_accusation(seed):
    """A round trip outlasts the probe timeout, and the delays vary by more than a heartbeat's allowance."""
    world = World(seed, Settings.lan(), latency=Latency.uniform(0.22, 0.38), transport=ObjectTransport)
    nodes = world.settled(8)
    world.run(120.0)
    assert not any(node.engine.counters.suspicions for node in nodes)


@pytest.mark.parametrize("seed", range(3))
def test_member_that_can_send_but_not_receive_is_declared_failed(seed):
    world, victim, others = settled_ring(12, seed)
    world.network.cut(others, [victim], both_ways=False)
    assert time_last_verdict(world, victim, others) <= BOUND_S + 3
