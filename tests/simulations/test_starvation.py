"""A member that is behind with its input is left alone while it shows that it is alive, and no longer."""

from statistics import median

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.simulations.faults import Starve
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import ObjectTransport, World
from tests.simulations.playbook import HOUR_S, all_alive, all_see, changes, failures

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("nodes", "options"),
    [(100, {}), pytest.param(500, {"beginning": "settled"}, marks=pytest.mark.long)],
)
def test_starved_member_catches_up_without_a_false_verdict(nodes, options):
    scenario = SCENARIOS["starved_member"]
    run = Run(scenario.plan(1, nodes, options), scenario)
    assert run.carry_out("").violations == ()
    assert max(node.longest_busy_s for node in run.nodes) > 10, "it was never far behind"


def test_starved_relay_does_not_blame_the_members_whose_acks_it_has_not_read():
    """This seed starves a member that forwards facts to a dozen others."""
    scenario = SCENARIOS["starved_member"]
    run = Run(scenario.plan(6, 75, {}), scenario)
    assert run.carry_out("").violations == ()
    assert not any(node.engine.counters.packets_tunneled for node in run.nodes)


def pause_until_suspected(world, node):
    while not any(changes(observer, ChangeKind.SUSPECT, node) for observer in world.nodes):
        world.pause(node, 0.2)
        world.run(0.1)


def behind(seed, *, loss=0.0):
    """Return a cluster of 40 with a member that has refuted a suspicion, and is about ten seconds behind.

    The pauses are close to what the timeout allows. With a few seeds in a hundred, the refutation comes too late.
    """
    world = World(seed, transport=ObjectTransport)
    slow = world.settled(40)[-1]
    world.network.loss = loss
    world.run(2.0)
    Starve(slow.index, 5, HOUR_S).apply(world)
    pause_until_suspected(world, slow)
    world.pause(slow, 3.0)
    world.run(9.0)
    assert len(slow.backlog) > 50
    assert not failures(world.nodes)
    return world, slow


FAULTS = {
    "hang": (lambda world, node: world.pause(node, HOUR_S), 27),
    "kill": (lambda world, node: world.crash(node), 4),
    "power cut": (lambda world, node: world.crash(node, host=True), 14),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_member_that_dies_while_it_is_behind_is_detected(fault):
    apply, longest_s = FAULTS[fault]

    def detection_s(seed):
        world, slow = behind(seed)
        apply(world, slow)
        return world.run_until(lambda: all_see(world.nodes, slow, Status.FAILED), 60.0, 0.1)

    times_s = [detection_s(seed) for seed in range(2, 7)]
    assert median(times_s) <= longest_s, times_s


@pytest.mark.parametrize("loss", [0.0, 0.05])
def test_records_stop_once_it_has_caught_up(loss):
    world, slow = behind(2, loss=loss)
    world.cpu.slowdown = 1.0
    world.run(5.0)
    incarnation = slow.engine.local.incarnation
    world.run(30.0)
    assert slow.engine.local.incarnation == incarnation
    assert not failures(world.nodes)


def test_member_with_spare_cpu_refutes_once():
    world = World(1, transport=ObjectTransport)
    paused = world.settled(10)[-1]
    incarnation = paused.engine.local.incarnation
    pause_until_suspected(world, paused)
    world.run(30.0)
    assert paused.engine.local.incarnation == incarnation + 1


def test_member_that_has_just_refuted_survives_a_longer_pause():
    world = World(1, transport=ObjectTransport)
    slow = world.settled(10)[-1]
    pause_until_suspected(world, slow)
    world.run(8.0)
    world.pause(slow, 10.0)
    world.run(20.0)
    assert not failures(world.nodes)


def test_member_that_stalls_again_and_again_needs_no_accusation_to_get_more_time():
    world = World(1, transport=ObjectTransport)
    slow = world.settled(10)[-1]
    world.run(2.0)
    for pause_s in (1.2, 2.0):
        world.pause(slow, pause_s)
        world.run(pause_s + 0.05)
    world.run(0.3)
    world.pause(slow, 10.0)
    world.run(20.0)
    assert not failures(world.nodes)


def test_seed_that_was_slow_to_admit_a_newcomer_gets_more_time():
    world = World(1, transport=ObjectTransport)
    seed = world.add()
    newcomer = world.add()
    world.pause(seed, 3.0)
    world.join(newcomer, seed)
    assert world.run_until(lambda: all_alive(world.nodes), 10.0, 0.05) is not None
    world.pause(seed, 10.0)
    world.run(20.0)
    assert not failures(world.nodes)


def test_member_that_stalls_and_receives_nothing_is_declared_failed():
    world = World(1, transport=ObjectTransport)
    *others, deaf = world.settled(10)
    world.run(2.0)
    world.network.cut(others, [deaf], both_ways=False)
    for _ in range(7):
        world.pause(deaf, 1.6)
        world.run(2.0)
    assert all_see(others, deaf, Status.FAILED)


def change_large_tag(world, node):
    for letter in "ab":
        world.perform_request(node, node.engine.set_tags(node.now(world.now), {"key": letter * 600}, ()))
        world.run(2.0)


def break_one_link(world, node):
    world.network.cut([world.nodes[0]], [node])
    world.run(70.0)


def heal_a_split(world, node):
    world.network.cut(world.nodes[:5], world.nodes[5:])
    world.run(40.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(world.nodes), 30.0, 0.1) is not None
    world.run(10.0)


@pytest.mark.parametrize("prelude", [change_large_tag, break_one_link, heal_a_split])
def test_other_new_records_earn_no_time(prelude):
    def detection_s(seed):
        world = World(seed, transport=ObjectTransport)
        victim = world.settled(10)[-1]
        world.run(2.0)
        prelude(world, victim)
        world.pause(victim, HOUR_S)
        return world.run_until(lambda: all_see(world.nodes, victim, Status.FAILED), 60.0, 0.1)

    times_s = [detection_s(seed) for seed in range(1, 6)]
    assert median(times_s) < 10, times_s
