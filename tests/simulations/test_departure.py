"""Leave, force leave, reap and return: what other SWIM implementations got wrong."""

import pytest

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import (
    HOUR_S,
    all_alive,
    all_see,
    changes,
    deliver,
    local_cluster,
    sent,
    status,
)


def leave(world: World, node: Node) -> None:
    """Leave, and wait for the end of the leave."""
    world.perform_request(node, node.engine.leave(world.now))
    assert world.run_until(lambda: node.leave_ended, 5.1) is not None


def force_leave(world: World, issuer: Node, subject: Node | MemberId, *, prune: bool = False) -> None:
    """Have a node force another to leave."""
    id = subject.id if isinstance(subject, Node) else subject
    world.perform_request(issuer, issuer.engine.force_leave(world.now, id, prune=prune))


# --- leaving ------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("size", [2, 3, 5, 50])
def test_graceful_leave_is_reported_as_left_and_never_as_failed(size: int) -> None:
    """The process exits right after LeaveEnded, by which time every member knows."""
    world, nodes = local_cluster(size)
    leave(world, nodes[1])
    world.crash(nodes[1])
    others = [nodes[0], *nodes[2:]]
    assert world.run_until(lambda: all_see(others, nodes[1], Status.LEFT), 5.0) is not None
    world.run(60.0)
    assert not [c for node in others for c in changes(node, ChangeKind.FAILED)]
    assert {len(changes(node, ChangeKind.LEAVE, nodes[1])) for node in others} == {1}


def test_leave_of_a_lone_node_ends_at_once() -> None:
    world = World(1, Settings.lan(), transport=ObjectTransport)
    node = world.add()
    world.perform_request(node, node.engine.leave(world.now))
    assert node.leave_ended
    assert node.disk.left


def test_unacknowledged_leave_ends_within_5_s() -> None:
    world, nodes = local_cluster(5)
    world.network.cut(nodes[:1], nodes[1:])
    world.perform_request(nodes[0], nodes[0].engine.leave(world.now))
    world.run(4.9)
    assert not nodes[0].leave_ended
    world.run(0.2)
    assert nodes[0].leave_ended


def leave_together(world: World, nodes: list[Node], apart_s: float) -> None:
    """Have nodes leave one after the other, without waiting for any leave to end."""
    for node in nodes:
        world.perform_request(node, node.engine.leave(world.now))
        if apart_s:
            world.run(apart_s)


def exit_when_left(world: World, running: list[Node], duration_s: float) -> None:
    """Run for a while. Each node exits, and is removed from `running`, as soon as its leave has ended."""
    ends_at = world.now + duration_s
    while world.run_until(lambda: any(node.leave_ended for node in running), ends_at - world.now) is not None:
        for node in [one for one in running if one.leave_ended]:
            world.crash(node)
            running.remove(node)


@pytest.mark.parametrize("apart_s", [0.0, 0.0002, 0.02])
@pytest.mark.parametrize("size", [2, 5, 12])
def test_members_that_all_leave_together_do_not_wait_for_each_other(size: int, apart_s: float) -> None:
    world, nodes = local_cluster(size)
    leave_together(world, nodes, apart_s)
    exit_when_left(world, nodes, 0.1)
    assert nodes == []


@pytest.mark.parametrize("apart_s", [0.0, 0.0002, 0.02, 0.15])
@pytest.mark.parametrize("size", [3, 5, 12])
def test_only_survivor_learns_of_every_leave_although_it_misses_2_s(size: int, apart_s: float) -> None:
    world, (survivor, *leavers) = local_cluster(size)
    world.network.cut([survivor], leavers)
    running = list(leavers)
    leave_together(world, leavers, apart_s)
    exit_when_left(world, running, 2.0 - apart_s * len(leavers))
    world.network.heal()
    exit_when_left(world, running, 5.0)
    assert running == []
    world.run(60.0)
    assert [status(survivor, node) for node in leavers] == [Status.LEFT] * len(leavers)
    assert changes(survivor, ChangeKind.FAILED) == []


def test_join_cancels_a_pending_leave() -> None:
    """A caller that is waiting for the leave gets a result."""
    world, nodes = local_cluster(3)
    world.network.cut(nodes[:1], nodes[1:])
    world.perform_request(nodes[0], nodes[0].engine.leave(world.now))
    world.run(1.0)
    ended = [nodes[0].leave_ended]
    world.network.heal()
    world.join(nodes[0], nodes[1])
    assert world.run_until(lambda: not nodes[0].engine.standing.has_left, 0.5) is not None
    ended.append(nodes[0].leave_ended)
    assert ended == [False, True]
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


@pytest.mark.slow
def test_leave_with_stay_keeps_silent_and_never_refutes() -> None:
    """It still responds, but initiates no traffic for an hour."""
    world, nodes = local_cluster(3)
    leave(world, nodes[2])
    world.run(10.0)
    before = nodes[2].sent
    world.run(HOUR_S)
    assert nodes[2].sent == before
    assert all_see(nodes, nodes[2], Status.LEFT)
    assert [member.status for member in nodes[2].engine.membership] == [Status.LEFT]
    assert nodes[2].engine.counters.refutations == 0


def test_process_can_leave_and_rejoin_repeatedly() -> None:
    world, nodes = local_cluster(4)
    for _ in range(3):
        leave(world, nodes[3])
        assert nodes[3].disk.left
        world.run(2.0)
        assert all_see(nodes, nodes[3], Status.LEFT)
        nodes[3].leave_ended = False
        world.join(nodes[3], nodes[0])
        assert world.run_until(lambda: all_alive(nodes), 5.0) is not None
        assert not nodes[3].disk.left
    world.run(60.0)
    assert all_alive(nodes)


def test_node_that_left_and_starts_again_is_alone_until_it_joins() -> None:
    """It contacts no former peer, and they list it as left until it joins."""
    world, nodes = local_cluster(3)
    leave(world, nodes[2])
    world.crash(nodes[2])
    world.run(5.0)
    world.restart(nodes[2])
    before = nodes[2].sent
    world.run(60.0)
    assert all_see(nodes[:2], nodes[2], Status.LEFT)
    assert nodes[2].sent == before
    assert nodes[2].engine.own_member.status is Status.ALIVE
    world.join(nodes[2], nodes[0])
    assert world.run_until(lambda: all_alive(nodes), 5.0) is not None


def test_seed_that_left_and_restarted_is_readmitted_when_members_join_it() -> None:
    world, nodes = local_cluster(3)
    leave(world, nodes[0])
    world.crash(nodes[0])
    world.run(5.0)
    world.restart(nodes[0])
    world.join(nodes[1], nodes[0])
    assert world.run_until(lambda: all_alive(nodes), 5.0) is not None
    assert not nodes[0].disk.left


def test_rejoin_through_a_dead_seed_falls_back_to_contacts() -> None:
    world, nodes = local_cluster(3)
    leave(world, nodes[2])
    world.crash(nodes[2])
    world.run(5.0)
    world.restart(nodes[2])
    world.crash(nodes[0])
    world.perform_request(nodes[2], nodes[2].engine.rejoin(world.now))  # as a node with seeds does
    world.join(nodes[2], nodes[0])
    assert world.run_until(lambda: all_alive(nodes[1:]), 10.0) is not None


def test_joining_own_address_does_not_count_as_a_join() -> None:
    """Seed lists often include the node's own address."""
    world = World(1, Settings.lan(), transport=ObjectTransport)
    node = world.add()
    world.join(node, node)
    world.run(5.0)
    assert node.joins[-1].peer is None
    assert node.joins[-1].own_echo
    assert node.engine.next_deadline() is None


# --- force-leave --------------------------------------------------------------------------------


def test_force_leave_marks_a_failed_member_as_left_everywhere() -> None:
    """Each node publishes one event, which names the issuer."""
    world, nodes = local_cluster(5)
    world.crash(nodes[4])
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], Status.FAILED), 30.0) is not None
    force_leave(world, nodes[1], nodes[4])
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], Status.LEFT), 3.0) is not None
    for node in nodes[:4]:
        (event,) = changes(node, ChangeKind.LEAVE, nodes[4])
        assert event.evidence is not None
        assert event.evidence.by == nodes[1].id


def test_force_leave_of_an_alive_member_is_refuted_without_a_leave_event() -> None:
    world, nodes = local_cluster(4)
    incarnation = nodes[3].engine.local.incarnation
    force_leave(world, nodes[0], nodes[3])
    world.run(5.0)
    assert all_alive(nodes)
    assert nodes[3].engine.local.incarnation == incarnation + 1
    assert not [c for node in nodes for c in node.changes if c.kind is ChangeKind.LEAVE]


def test_force_leave_of_a_suspect_takes_effect_when_the_suspicion_expires() -> None:
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    assert world.run_until(lambda: status(nodes[0], nodes[3]) is Status.SUSPECT, 10.0) is not None
    force_leave(world, nodes[0], nodes[3])
    assert status(nodes[0], nodes[3]) is Status.SUSPECT
    assert world.run_until(lambda: all_see(nodes[:3], nodes[3], Status.LEFT), 30.0) is not None
    assert not changes(nodes[0], ChangeKind.FAILED)


def test_force_leave_of_an_unknown_member_or_self_changes_nothing() -> None:
    world, nodes = local_cluster(2)
    assert nodes[0].engine.force_leave(world.now, MemberId(bytes(16)), prune=True) == []
    assert nodes[0].engine.force_leave(world.now, nodes[0].id, prune=False) == []
    assert all_alive(nodes)


def test_partitioned_member_refutes_a_force_leave_after_healing() -> None:
    world, nodes = local_cluster(4)
    world.network.cut(nodes[:3], nodes[3:])
    world.run(30.0)
    force_leave(world, nodes[0], nodes[3])
    world.run(5.0)
    assert all_see(nodes[:3], nodes[3], Status.LEFT)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None


# --- prune and reap -----------------------------------------------------------------------------


def test_pruned_member_stays_removed_everywhere() -> None:
    """It leaves every member list and address book at once, and its old record does not restore it."""
    world, nodes = local_cluster(5)
    old = nodes[4].engine.local.record
    world.crash(nodes[4])
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], Status.FAILED), 30.0) is not None
    force_leave(world, nodes[0], nodes[4], prune=True)
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], None), 3.0) is not None
    deliver(world, nodes[1], nodes[0], Claim(old))
    world.run(120.0)
    assert all_see(nodes[:4], nodes[4], None)
    assert all(nodes[4].id not in node.disk.contacts for node in nodes[:4])
    assert len({node.engine.membership.hash.digest for node in nodes[:4]}) == 1


def test_pruned_member_returns_after_a_restart() -> None:
    """It finds the others from its own disk, at a higher incarnation."""
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    world.run(30.0)
    force_leave(world, nodes[0], nodes[3], prune=True)
    world.run(5.0)
    world.restart(nodes[3])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


def test_pruned_member_that_never_died_returns() -> None:
    """A member that was cut off and pruned gets a `Forgotten` once healed, and refutes it."""
    world, nodes = local_cluster(4)
    world.network.cut(nodes[:3], nodes[3:])
    world.run(30.0)
    force_leave(world, nodes[0], nodes[3], prune=True)
    world.run(5.0)
    assert all_see(nodes[:3], nodes[3], None)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 90.0) is not None


@pytest.mark.slow
def test_prune_reaches_a_partitioned_node() -> None:
    """A node cut off during the prune learns of it by sync, and does not bring the member back."""
    world, nodes = local_cluster(5)
    world.crash(nodes[4])
    world.run(30.0)
    world.network.cut(nodes[:3], [nodes[3]])
    force_leave(world, nodes[0], nodes[4], prune=True)
    world.run(60.0)
    world.network.heal()
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], None), 60.0) is not None
    world.run(60.0)
    assert all_see(nodes[:4], nodes[4], None)
    assert all_alive(nodes[:4])


@pytest.mark.slow
def test_left_and_failed_members_are_reaped() -> None:
    """Each is removed everywhere with one event, and stays removed."""
    world, nodes = local_cluster(5, settings=Settings.local(reap_after_s=300.0))
    records = [nodes[index].engine.local.record for index in (3, 4)]
    leave(world, nodes[3])
    world.crash(nodes[3])
    world.crash(nodes[4])
    world.run(250.0)
    assert all_see(nodes[:3], nodes[4], Status.FAILED)
    world.run(100.0)
    for node in nodes[:3]:
        assert len(node.engine.membership) == 3
        assert len(changes(node, ChangeKind.REAP)) == 2
    for record in records:
        deliver(world, nodes[1], nodes[0], Claim(record))
    world.run(60.0)
    assert all(len(node.engine.membership) == 3 for node in nodes[:3])


@pytest.mark.parametrize("removal", ["timeout", "prune"])
@pytest.mark.parametrize("departure", ["leave", "force-leave", "crash"])
def test_lone_member_tells_a_newcomer_nothing_of_a_removed_host(departure: str, removal: str) -> None:
    """Without a peer, the member cannot drain its gossip queue."""
    world, (lone, retired) = local_cluster(2, settings=Settings.local(reap_after_s=60.0))
    if departure == "leave":
        leave(world, retired)
    world.crash(retired)
    world.run(30.0)
    if departure == "force-leave":
        force_leave(world, lone, retired)
    if removal == "prune":
        force_leave(world, lone, retired, prune=True)
    assert world.run_until(lambda: status(lone, retired) is None, 90.0) is not None

    newcomer = world.add()
    world.join(newcomer, lone)
    world.run(10.0)
    assert all_alive([lone, newcomer])
    assert status(newcomer, retired) is None
    assert newcomer.engine.membership.forgotten(retired.id) is None
    assert not changes(newcomer, ChangeKind.REAP)


@pytest.mark.slow
def test_reaped_member_rejoins_through_its_stored_contacts() -> None:
    world, nodes = local_cluster(4, settings=Settings.local(reap_after_s=300.0))
    world.crash(nodes[3])
    world.run(400.0)
    assert all_see(nodes[:3], nodes[3], None)
    world.restart(nodes[3])
    assert world.run_until(lambda: all_alive(nodes), 10.0) is not None


@pytest.mark.slow
def test_departed_members_do_not_count_toward_the_member_limit() -> None:
    """With a limit of three, twenty members join and leave in turn."""
    world = World(1, Settings.local(members_max=3), transport=ObjectTransport)
    nodes = world.cluster(2)
    for number in range(20):
        guest = world.add(f"guest{number}")
        world.join(guest, nodes[0])
        world.run(3.0)
        assert guest.joins[-1].peer == nodes[0].id
        leave(world, guest)
        world.crash(guest)
        world.run(3.0)
    assert len(nodes[0].engine.membership) <= 2 + 2 * 3 + 20


@pytest.mark.slow
def test_newcomer_learns_of_old_failures_as_failed() -> None:
    """A member failed an hour ago is failed, not alive, to a newcomer within seconds."""
    world, nodes = local_cluster(5)
    world.crash(nodes[4])
    world.run(HOUR_S)
    newcomer = world.add()
    world.join(newcomer, nodes[0])
    assert world.run_until(lambda: status(newcomer, nodes[4]) is Status.FAILED, 5.0) is not None
    member = newcomer.engine.membership.get(nodes[4].id)
    assert member is not None
    assert member.age_s(world.now) >= HOUR_S - 60


@pytest.mark.slow
def test_traffic_returns_to_baseline_after_a_force_leave() -> None:
    world, nodes = local_cluster(5)
    world.crash(nodes[4])
    world.run(60.0)
    force_leave(world, nodes[0], nodes[4])
    world.run(60.0)
    before, syncs = sent(nodes), sum(node.engine.counters.syncs for node in nodes)
    world.run(60.0)
    assert sent(nodes) - before <= 4 * 60 * 3
    assert sum(node.engine.counters.syncs for node in nodes) - syncs <= 4 * 9
