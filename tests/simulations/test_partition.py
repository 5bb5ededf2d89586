"""Partitions of any length heal automatically."""

import pytest

from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind, Contact
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import HOUR_S, all_alive, all_see, changes, lan_cluster, local_cluster, sent, status
from tests.support.effort import long_cases

RETRY_CAP_S = 60.0
"""The maximum backoff for a contact that is not on the member list, at a probe interval of 1 s."""


@pytest.mark.parametrize("size", [2, 3, 6])
@pytest.mark.parametrize("seed", [1, 2])
def test_one_minute_partition_heals_within_30_s(size: int, seed: int) -> None:
    world, nodes = local_cluster(size, seed)
    left, right = nodes[: size // 2], nodes[size // 2 :]
    world.network.cut(left, right)
    world.run(60.0)
    assert all(all_see(left, node, Status.FAILED) for node in right)
    assert all(all_see(right, node, Status.FAILED) for node in left)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None
    world.run(30.0)
    assert all_alive(nodes)


@pytest.mark.slow
@pytest.mark.parametrize("size", [20, *long_cases(60)])
def test_even_split_heals_in_seconds_without_false_stall_detection(size: int) -> None:
    """If late confirmations were mistaken for local stalls, 60 nodes would need 41 s to heal instead of 5."""
    world, nodes = lan_cluster(size)
    world.network.cut(nodes[: size // 2], nodes[size // 2 :])
    world.run(60.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 15.0) is not None
    assert sum(node.engine.counters.stalls for node in nodes) == 0


@pytest.mark.slow
@pytest.mark.parametrize("size", [40, *long_cases(100)])
def test_heal_raises_no_suspicions_within_a_side(size: int) -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.settled(size)
    sides = nodes[::2], nodes[1::2]
    world.network.cut(*sides)
    world.run(40.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 5.0) is not None
    world.run(5.0)
    assert not any(changes(one, ChangeKind.SUSPECT, other) for side in sides for one in side for other in side)


@pytest.mark.slow
def test_one_hour_partition_heals_within_30_s() -> None:
    world, nodes = local_cluster(4)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(HOUR_S)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None


@pytest.mark.long
def test_25_hour_partition_heals_after_both_sides_were_reaped() -> None:
    """The halves find each other through the address book."""
    world, nodes = local_cluster(2)
    world.network.cut(nodes[:1], nodes[1:])
    world.run(25 * HOUR_S)
    assert status(nodes[0], nodes[1]) is None
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), RETRY_CAP_S + 30.0) is not None


@pytest.mark.slow
def test_halves_that_reaped_each_other_reconnect() -> None:
    """Each gets a `Forgotten` from the other and refutes it."""
    world, nodes = local_cluster(8, settings=Settings.local(reap_after_s=600.0))
    world.network.cut(nodes[:4], nodes[4:])
    world.run(1_500.0)
    assert all(all_see(nodes[:4], node, None) for node in nodes[4:])
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), RETRY_CAP_S + 30.0) is not None


def test_whole_cluster_restarts_from_disk_without_a_join() -> None:
    world, nodes = local_cluster(5)
    for node in nodes:
        world.crash(node)
    world.run(1.0)
    for node in nodes:
        world.restart(node)
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


@pytest.mark.slow
def test_traffic_returns_to_baseline_after_healing() -> None:
    """After a minute, differing views trigger no more syncs, and only probe traffic remains."""
    world, nodes = local_cluster(6)
    world.network.cut(nodes[:3], nodes[3:])
    world.run(60.0)
    world.network.heal()
    world.run(60.0)
    packets, syncs = sent(nodes), sum(node.engine.counters.syncs for node in nodes)
    world.run(60.0)
    assert sent(nodes) - packets <= 6 * 60 * 7 / 3 + 60  # in three intervals, three heartbeats and two probes
    assert sum(node.engine.counters.syncs for node in nodes) - syncs <= 6 * (60 / 7.5 + 1)


@pytest.mark.slow
def test_views_converge_after_a_flapping_partition() -> None:
    """The cluster is split differently and healed every 10 s for five minutes."""
    world, nodes = local_cluster(6)
    for turn in range(30):
        if turn % 2:
            world.network.heal()
        else:
            middle = 1 + turn % 5
            world.network.cut(nodes[:middle], nodes[middle:])
        world.run(10.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None


@pytest.mark.slow
def test_loss_of_a_third_of_all_datagrams_fails_nobody() -> None:
    """Relays, a second ping and the TCP fallback compensate for the loss."""
    world = World(2, Settings.lan(), transport=ObjectTransport)
    nodes = world.cluster(8)
    world.network.loss = 0.33
    world.run(300.0)
    assert not [change for node in nodes for change in node.changes if change.status is Status.FAILED]


@pytest.mark.slow
def test_fifty_concurrent_joins_through_one_seed_converge() -> None:
    world = World(3, Settings.lan(), transport=ObjectTransport)
    nodes = [world.add() for _ in range(50)]
    for node in nodes[1:]:
        world.join(node, nodes[0])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None
    assert all(node.joins[-1].peer == nodes[0].id for node in nodes[1:])
    world.run(60.0)
    assert not [change for node in nodes for change in node.changes if change.status is Status.FAILED]


@pytest.mark.slow
def test_partition_heals_in_seconds_despite_many_dead_contacts() -> None:
    """A recently lost member takes priority over hundreds of old contacts from disk."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    nodes = world.cluster(4)
    dead = {}
    for number in range(400):
        id, key, _ = world.transport.make_identity(50_000 + number, 1_600_000_000_000 + number)
        dead[id] = Contact(
            id, key, f"old{number}", Address(f"10.9.{number // 250}.{number % 250 + 1}", 7_000), 1, 600.0
        )
    for node in nodes:
        world.crash(node)
        node.disk.contacts = {**dead, **node.disk.contacts}
        world.restart(node)
        world.run(3.0)
    world.run(120.0)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(120.0)
    world.network.heal()
    took_s = world.run_until(lambda: all_alive(nodes), 300.0)
    assert took_s is not None
    assert took_s < 30.0
