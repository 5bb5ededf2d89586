"""Simulated clusters: revoked members leave, stay away and return; joins compete for seats; partitions heal."""

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind, Expelled, SteppedDown
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_alive, all_see, changes, lan_cluster, local_cluster, status


def knows(viewers: list[Node], subject: Node, *, revoked: bool) -> bool:
    """Return whether all viewers hold the same newest revocation of a node, and whether it revokes as expected."""
    held = {viewer.engine.membership.revocations.get(subject.id) for viewer in viewers}
    return len(held) == 1 and all(
        viewer.engine.membership.revocations.is_revoked(subject.id) == revoked for viewer in viewers
    )


def revoked_cluster(size: int = 5, seed: int = 1) -> tuple[World, list[Node], Node]:
    """Return a cluster without the member that was just revoked, and that member."""
    world, nodes = local_cluster(size, seed)
    subject = nodes.pop()
    world.revoke(nodes[0], subject.id)
    world.run(5.0)
    return world, nodes, subject


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(4))
def test_revoked_member_is_on_no_list_and_sends_nothing(seed: int) -> None:
    """Within seconds a revoked member is on no list and sends nothing more; no member is suspected for it."""
    world, nodes, subject = revoked_cluster(seed=seed)
    assert all_see(nodes, subject, None)
    assert all_alive(nodes)
    assert knows(nodes, subject, revoked=True)
    assert [type(effect) for effect in subject.refusals] == [Expelled]
    sent = subject.sent
    world.run(120.0)
    assert subject.sent == sent
    assert all_see(nodes, subject, None)
    assert not [change for node in nodes for change in changes(node, ChangeKind.SUSPECT)]
    (left,) = changes(nodes[2], ChangeKind.LEAVE, subject)
    assert left.evidence is not None
    assert left.evidence.by == nodes[0].id


@pytest.mark.slow
def test_revocation_reaches_fifty_members() -> None:
    """A revocation reaches fifty members by gossip alone within seconds."""
    world, nodes = lan_cluster(50)
    world.revoke(nodes[7], nodes[20].id)
    world.run(4.0)
    others = [node for node in nodes if node is not nodes[20]]
    assert all_see(others, nodes[20], None)
    assert knows(others, nodes[20], revoked=True)
    assert nodes[20].refusals


def test_revocation_reaches_a_member_that_was_down() -> None:
    """A member that was down during a revocation has the revoked node on no list after its return."""
    world, nodes = local_cluster(5)
    away, subject = nodes[1], nodes[4]
    world.crash(away)
    world.revoke(nodes[0], subject.id)
    world.run(30.0)
    world.restart(away)
    world.run(30.0)
    assert all_see([*nodes[:4]], subject, None)
    assert all_alive(nodes[:4])
    assert knows(nodes[:4], subject, revoked=True)


def test_revoked_member_stays_silent_after_a_restart() -> None:
    """A revoked node that restarts with its disk is silent; a join is refused with the reason."""
    world, nodes, subject = revoked_cluster()
    world.crash(subject)
    world.run(1.0)
    world.restart(subject)
    sent = subject.sent
    world.run(60.0)
    assert subject.sent == sent
    world.join(subject, nodes[1])
    world.run(10.0)
    assert subject.joins[-1].refusal is Refusal.REVOKED
    assert all_see(nodes, subject, None)
    assert subject.engine.standing.has_left


@pytest.mark.slow
def test_revoked_member_that_lost_its_disk_is_refused() -> None:
    """A revoked node that lost its disk is refused as well: the others know its id."""
    world, nodes, subject = revoked_cluster()
    world.crash(subject)
    world.restart(subject, keep_disk=False)
    world.join(subject, nodes[2])
    world.run(30.0)
    assert subject.joins[-1].refusal is Refusal.REVOKED
    assert all_see(nodes, subject, None)


@pytest.mark.parametrize("inviter", [0, 2])
@pytest.mark.parametrize("restarted", [True, False])
def test_reinstated_member_that_is_invited_returns(restarted: bool, inviter: int) -> None:
    """A reinstated member returns when any member invites it, whether it was restarted or not."""
    world, nodes, subject = revoked_cluster()
    if restarted:
        world.crash(subject)
        world.restart(subject)
    world.revoke(nodes[1], subject.id, revoked=False)
    world.run(5.0)
    assert all_see(nodes, subject, None)
    world.invite(nodes[inviter], subject)
    world.run(40.0)
    assert nodes[inviter].joins[-1].peer == subject.id
    assert all_alive([*nodes, subject])
    assert knows([*nodes, subject], subject, revoked=False)
    assert not subject.disk.left


def test_revoked_member_that_is_invited_is_refused() -> None:
    world, nodes, subject = revoked_cluster()
    world.invite(nodes[1], subject)
    world.run(10.0)
    end = nodes[1].joins[-1]
    assert (end.peer, end.refusal, end.met, end.was_live) == (None, Refusal.REVOKED, subject.id, False)
    assert all_see(nodes, subject, None)
    assert subject.engine.standing.has_left


def test_left_member_returns_by_an_invitation_not_by_a_join_through_it() -> None:
    """A member that left does not return when a newcomer tries to join through it, but by an invitation."""
    world, nodes = local_cluster(3)
    left = nodes[2]
    world.leave(left)
    world.run(10.0)
    newcomer = world.add()
    world.join(newcomer, left)
    world.run(10.0)
    assert left.engine.standing.has_left
    assert all_see(nodes[:2], left, Status.LEFT)
    world.invite(nodes[0], left)
    world.run(30.0)
    assert all_see(nodes[:2], left, Status.ALIVE)
    assert status(left, nodes[0]) is Status.ALIVE
    assert not left.disk.left


def test_invitation_of_a_stranger_makes_it_a_member() -> None:
    """An invitation joins two nodes that were alone; a second one reports that the other was live already."""
    world = World(1, Settings.local(), transport=ObjectTransport)
    one, other = world.add(), world.add()
    for was_live in (False, True):
        world.invite(one, other)
        world.run(5.0)
        assert (one.joins[-1].peer, one.joins[-1].was_live) == (other.id, was_live)
        assert all_alive([one, other])


def test_member_revoked_while_it_was_down_learns_of_it() -> None:
    """A node that was revoked while it was down learns of it after its return.

    Its former members ignore it, so it would otherwise run forever as if all of them had failed.
    """
    world, nodes = local_cluster(5)
    subject = nodes.pop()
    world.crash(subject)
    world.revoke(nodes[0], subject.id)
    world.run(5.0)
    world.restart(subject)
    world.run(120.0)
    assert all_see(nodes, subject, None)
    assert subject.refusals


# --- seats --------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(20))
def test_last_seat_has_one_winner(seed: int) -> None:
    """Of three nodes that join at once through different members one gets the last seat, and all views agree."""
    world = World(seed, Settings.local(seats=5), transport=ObjectTransport)
    nodes = world.cluster(4)
    guests = [world.add() for _ in range(3)]
    for guest, seed_ in zip(guests, nodes, strict=False):
        world.join(guest, seed_)
    world.run(60.0)
    inside = [guest for guest in guests if not guest.engine.standing.has_left and guest.joins[-1].peer is not None]
    assert len(inside) == 1
    assert all_alive([*nodes, *inside])
    for guest in guests:
        if guest not in inside:
            stepped = [effect for effect in guest.refusals if isinstance(effect, SteppedDown)]
            assert stepped or guest.joins[-1].peer is None


def test_failed_member_keeps_its_seat() -> None:
    """A failed member keeps its seat until an operator forces it to leave; only then a newcomer is admitted."""
    world = World(1, Settings.local(seats=3), transport=ObjectTransport)
    nodes = world.cluster(3)
    world.crash(nodes[2])
    world.run(30.0)
    extra = world.add()
    world.join(extra, nodes[0])
    world.run(5.0)
    assert extra.joins[-1].refusal is Refusal.NODE_LIMIT
    world.perform_request(nodes[0], nodes[0].engine.force_leave(nodes[0].now(world.now), nodes[2].id, prune=False))
    world.run(5.0)
    world.join(extra, nodes[0])
    world.run(10.0)
    assert all_alive([*nodes[:2], extra])


@pytest.mark.slow
def test_partition_whose_lost_half_was_replaced_heals() -> None:
    """Both halves of a partition replaced the members they lost; after it heals all are members, beyond the limit."""
    world = World(1, Settings.local(seats=4), transport=ObjectTransport)
    nodes = world.cluster(4)
    halves = [nodes[:2], nodes[2:]]
    world.network.cut(*halves)
    world.run(30.0)
    for half, lost in ((halves[0], nodes[2:]), (halves[1], nodes[:2])):
        for member in lost:
            world.perform_request(half[0], half[0].engine.force_leave(half[0].now(world.now), member.id, prune=False))
    world.run(5.0)
    newcomers = [world.add(), world.add()]
    world.network.cut([*halves[0], newcomers[0]], [*halves[1], newcomers[1]])
    for newcomer, half in zip(newcomers, halves, strict=True):
        world.join(newcomer, half[0])
    world.run(10.0)
    assert all_alive([*halves[0], newcomers[0]])
    assert all_alive([*halves[1], newcomers[1]])
    world.network.heal()
    world.run(180.0)
    assert all_alive([*nodes, *newcomers])


def test_member_that_left_long_ago_joins_a_changed_cluster() -> None:
    """A node that left long ago joins a cluster whose members it never met.

    The members that it remembers fill the license; the seats that count are those of the other side.
    """
    world = World(1, Settings.local(seats=3), transport=ObjectTransport)
    first, second, left = world.cluster(3)
    world.leave(left)
    world.run(10.0)
    newcomer = world.add()
    world.join(newcomer, first)
    world.run(5.0)
    for gone in (first, second):
        world.crash(gone)
        world.run(30.0)
        world.perform_request(newcomer, newcomer.engine.force_leave(newcomer.now(world.now), gone.id, prune=False))
        world.run(5.0)
    assert newcomer.engine.membership.seats_taken == 1
    world.join(left, newcomer)
    world.run(60.0)
    assert all_see([newcomer], left, Status.ALIVE)
    assert all_see([left], newcomer, Status.ALIVE)
