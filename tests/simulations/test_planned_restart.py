"""Announced restarts, and unannounced ones that end within the restart grace period."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim
from shoal.simulations.faults import Jump, Restart, Stop
from shoal.simulations.world import World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.protocol.swim import bench
from tests.simulations.playbook import accusation, all_alive, all_see, changes, deliver, failures, lan_cluster, status


@pytest.mark.slow
@pytest.mark.parametrize(("size", "count"), [(2, 1), (5, 1), (5, 5), (40, 36)])
def test_announced_restarts_raise_no_alarm(size: int, count: int) -> None:
    world, nodes = lan_cluster(size)
    began = world.now
    for index in range(count):
        Stop(index).apply(world)
    world.run(9)
    for node in nodes[count:]:
        assert len(node.engine.membership.restarting) == count
        assert node.engine.context.awareness.score == node.engine.counters.probe_failures == 0
    for index in range(count):
        Restart(index).apply(world)
    world.run(10)
    assert all_alive(nodes)
    assert not any(node.engine.membership.restarting for node in nodes)
    kinds = {change.kind for node in nodes for change in node.changes if change.at > began}
    assert kinds <= {ChangeKind.RESTART, ChangeKind.JOIN}


@pytest.mark.parametrize(("asked_s", "granted_s"), [(10, 10), (0.5, 3)])
def test_neither_accusation_nor_replay_moves_the_deadline(asked_s: float, granted_s: float) -> None:
    world, (subject, *others) = lan_cluster(5)
    Stop(0, asked_s).apply(world)
    record = subject.engine.local.record
    world.run(granted_s - 1)
    deliver(world, others[0], others[1], Claim(record), accusation(others[0], subject, record.incarnation))
    world.run(0.9)
    assert all_see(others, subject, Status.ALIVE)
    world.run(1.5)
    assert all_see(others, subject, Status.FAILED)


def test_observer_without_restart_grace_ignores_the_announcement() -> None:
    world, (subject, hasty, *others) = lan_cluster(12)
    world.crash(hasty)
    hasty.settings = Settings.lan(restart_grace_s=0)
    world.restart(hasty)
    world.run(5)
    Stop(0).apply(world)
    world.run(1)
    assert status(hasty, subject) is Status.FAILED
    world.run(8)
    assert all_see(others, subject, Status.ALIVE)


def test_node_that_starts_meanwhile_waits_for_the_remainder() -> None:
    world, (subject, late, *_) = lan_cluster(5)
    Stop(0).apply(world)
    world.run(6)
    world.crash(late)
    world.restart(late)
    world.run(3.9)
    assert late.engine.membership.restarting == {subject.id}
    world.run(2.5)
    assert status(late, subject) is Status.FAILED


def test_force_leave_ends_the_stop_grace() -> None:
    world, (subject, *others) = lan_cluster(5)
    Stop(0, 600).apply(world)
    world.run(1)
    world.perform_request(others[0], others[0].engine.force_leave(world.now, subject.id, prune=False))
    world.run(3)
    assert all_see(others, subject, Status.LEFT)


def test_node_that_keeps_running_withdraws_its_announcement() -> None:
    world, nodes = lan_cluster(3)
    world.perform_request(nodes[0], nodes[0].engine.announce_restart(world.now, 5))
    world.run(7)
    assert all_alive(nodes)
    assert not nodes[0].engine.local.record.stop_grace_s
    assert not changes(nodes[1], ChangeKind.SUSPECT)


@pytest.mark.parametrize("grace_s", [-1, 601, float("nan")])
def test_stop_grace_is_bounded(grace_s: float) -> None:
    with pytest.raises(InvalidRequest, match="0 to 600"):
        bench.started().announce_restart(0.0, grace_s)


@pytest.mark.slow
@pytest.mark.parametrize("trouble", ["suspended observer", "lost disk", "new address"])
def test_crashed_node_may_use_the_whole_restart_grace(trouble: str) -> None:
    world = World(1, Settings.lan(restart_grace_s=1), transport=SealedTransport)
    nodes = world.cluster(12)
    world.run(5)
    world.crash(nodes[0])
    world.run(0.1)
    if trouble == "suspended observer":
        Jump(1, 0, 900).apply(world)
        world.run(0.1)
        suspicion = nodes[1].engine.suspicions.suspicion(nodes[0].id)
        assert suspicion is not None
        assert suspicion.deadline > nodes[1].now(world.now)
    else:
        world.run(0.1)
    world.run(0.79)
    if trouble == "lost disk":
        Jump(0, -86_400, 0).apply(world)
        Restart(0, keep_disk=False, seed=1).apply(world)
    else:
        Restart(0, address="10.200.0.1" if trouble == "new address" else None).apply(world)
    world.run(5)
    assert not failures(nodes)
