"""A cluster that has lost many hosts heals as quickly as a new one, and its retries of those hosts fade."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, World
from shoal.simulations.world.node import Clock
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import HOUR_S, all_alive
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

DAY_S = 24 * HOUR_S
WEEK_S = 7 * DAY_S
YEAR_S = 365 * DAY_S
HEAL_S = 10.0
LOST_PER_SIDE = 6


def old_cluster(
    size: int, past_hosts: int, apart_s: float, seed: int = 1, settings: Settings | None = None
) -> tuple[World, list[Node]]:
    """Return a cluster with years of uptime, whose disks list hosts that died `apart_s` after one another."""
    world = World(seed, settings or Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(size, [Clock(offset_s=3 * YEAR_S + 1_000.3 * index) for index in range(size)])
    dead = {}
    for number in range(past_hosts):
        id, key, _ = world.transport.make_identity(50_000 + number, 1_600_000_000_000 + number)
        address = Address(f"10.9.{number // 250}.{number % 250 + 1}", 7_000)
        dead[id] = Contact(id, key, f"old{number}", address, 1, 600.0, (past_hosts - number) * apart_s)
    for node in nodes:
        node.disk.contacts = {**dead, **node.disk.contacts}
    power_cut(world, nodes, 1.0)
    assert world.run_until(lambda: all_alive(nodes), HEAL_S) is not None
    world.run(30.0)
    return world, nodes


def power_cut(world: World, nodes: list[Node], duration_s: float) -> None:
    for node in nodes:
        world.crash(node, host=True)
    world.run(duration_s)
    for node in nodes:
        world.restart(node)


def skip(world: World, nodes: list[Node], duration_s: float) -> None:
    """Let time pass without simulating its probes, then run until the overdue retries have been made."""
    for node in nodes:
        world.pause(node, duration_s)
    world.run(duration_s + 120.0)


def split(world: World, nodes: list[Node], deaths_apart_s: float = 5.0) -> list[Node]:
    """Split a cluster in half, let each side lose more hosts, and return the survivors."""
    left, right = nodes[::2], nodes[1::2]
    world.network.cut(left, right)
    world.run(40.0)
    for _ in range(LOST_PER_SIDE):
        world.crash(left.pop(), host=True)
        world.crash(right.pop(), host=True)
        world.run(deaths_apart_s)
    world.run(60.0)
    return left + right


def heal_s(world: World, nodes: list[Node], limit_s: float = 1_000.0) -> float:
    """Restore the network, and return how long it takes until all nodes list each other as live."""
    world.network.heal()

    def is_healed() -> bool:
        return all(node.engine.membership.is_live(other.id) for node in nodes for other in nodes)

    took_s = world.run_until(is_healed, limit_s)
    assert took_s is not None
    return took_s


def retries_per_s(world: World, nodes: list[Node], duration_s: float) -> float:
    before = sum(node.engine.counters.retries for node in nodes)
    world.run(duration_s)
    return (sum(node.engine.counters.retries for node in nodes) - before) / duration_s / len(nodes)


@pytest.mark.parametrize("size", [16, *long_cases(24)])
@pytest.mark.parametrize(("past_hosts", "apart_s"), [(60, DAY_S), (500, HOUR_S), (500, 90.0), (500, 0.0)])
def test_split_heals_in_seconds_however_many_hosts_have_died(size: int, past_hosts: int, apart_s: float) -> None:
    world, nodes = old_cluster(size, past_hosts, apart_s)
    assert heal_s(world, split(world, nodes)) < HEAL_S


@pytest.mark.long
def test_split_heals_in_seconds_after_deaths_that_this_run_has_seen() -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(20 + 60)
    for _ in range(6):
        for _ in range(10):
            world.crash(nodes.pop())
        world.run(30.0)
    assert heal_s(world, split(world, nodes)) < HEAL_S


def test_split_heals_in_seconds_after_both_sides_were_reaped() -> None:
    world, nodes = old_cluster(24, 500, HOUR_S, settings=Settings.lan(reap_after_s=120.0))
    survivors = split(world, nodes, deaths_apart_s=70.0)
    assert survivors[0].engine.membership.get(survivors[-1].id) is None
    assert heal_s(world, survivors) < HEAL_S


def test_split_heals_in_seconds_with_loss_and_a_slow_host() -> None:
    world, nodes = old_cluster(24, 500, HOUR_S)
    survivors = split(world, nodes)
    world.network.loss = 0.15
    for second in range(0, 30, 2):
        world.after(second, lambda: world.pause(survivors[0], 1.0))
    assert heal_s(world, survivors) < HEAL_S


def test_split_heals_in_seconds_after_a_power_cut_during_it() -> None:
    world, nodes = old_cluster(24, 500, HOUR_S)
    survivors = split(world, nodes)
    power_cut(world, survivors, 60.0)
    world.run(60.0)
    assert heal_s(world, survivors) < HEAL_S


def test_cluster_forms_again_after_a_year_without_power() -> None:
    """The members that were live at the stop do not age, so they are retried until their hosts have booted."""
    world, nodes = old_cluster(4, 500, HOUR_S)
    world.network.cut(nodes[:2], nodes[2:])
    power_cut(world, nodes, YEAR_S)
    world.run(120.0)
    assert heal_s(world, nodes) < HEAL_S


def test_retries_fade_and_a_restart_does_not_renew_them() -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(3 + 60)
    while len(nodes) > 3:
        for _ in range(20):
            world.crash(nodes.pop())
        world.run(90.0)
    skip(world, nodes, DAY_S)
    assert 0 < retries_per_s(world, nodes, 1_200.0) < 0.06
    skip(world, nodes, WEEK_S)
    assert 0 < retries_per_s(world, nodes, 1_200.0) < 0.025
    power_cut(world, nodes, 1.0)
    world.run(120.0)
    assert 0 < retries_per_s(world, nodes, 1_200.0) < 0.025


def test_restart_keeps_the_age_of_failed_members_that_peers_still_list() -> None:
    """The first sync lists them again, and the node declares them failed a second time."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(8)
    for _ in range(5):
        world.crash(nodes.pop())
    world.run(60.0)
    skip(world, nodes, 10 * HOUR_S)
    for _ in range(2):
        power_cut(world, nodes[:1], 1.0)
        world.run(120.0)
        assert len(nodes[0].engine.membership) == 8
        # The rate is 0.04 to 0.065 depending on the seed, and over 0.35 for failures that are new.
        assert 0 < retries_per_s(world, nodes[:1], 600.0) < 0.07


def test_site_returns_after_a_week() -> None:
    world, nodes = old_cluster(6, 60, DAY_S)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(60.0)
    skip(world, nodes, WEEK_S)
    assert heal_s(world, nodes) < 200.0


def test_site_returns_after_a_week_in_which_both_sides_lost_hosts() -> None:
    world, nodes = old_cluster(16, 60, DAY_S)
    left, right = nodes[::2], nodes[1::2]
    world.network.cut(left, right)
    world.run(60.0)
    for _ in range(LOST_PER_SIDE):
        world.crash(left.pop())
        world.crash(right.pop())
        skip(world, left + right, WEEK_S / LOST_PER_SIDE)
    assert heal_s(world, left + right, HOUR_S) < HOUR_S


def test_restart_retries_an_old_contact_at_once() -> None:
    world, nodes = old_cluster(4, 60, DAY_S)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(60.0)
    skip(world, nodes, YEAR_S)
    world.network.heal()
    power_cut(world, nodes[:1], 1.0)
    assert heal_s(world, nodes) < HEAL_S
