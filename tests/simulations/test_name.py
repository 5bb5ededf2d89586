"""Reuse of names and addresses."""

from shoal.protocol.address import Address
from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.ulid import format_ulid
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_alive, all_see, changes, local_cluster, status

ELSEWHERE = Address("10.9.9.9", 7_000)


def shown(viewer: Node, subject: Node) -> str:
    """Return the name under which one node shows another."""
    member = viewer.engine.membership.get(subject.id)
    assert member is not None
    return viewer.engine.membership.shown_name(member)


def join(world: World, newcomer: Node, seed: Node) -> Refusal | None:
    """Join, wait for the end, and return the refusal."""
    world.join(newcomer, seed)
    world.run(5.0)
    return newcomer.joins[-1].refusal


def test_node_keeps_its_name_after_restarting_at_a_new_address() -> None:
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    world.restart(nodes[3], address=ELSEWHERE)
    assert world.run_until(lambda: all_alive(nodes), 5.0) is not None
    assert {node.engine.membership.get(nodes[3].id).address for node in nodes} == {ELSEWHERE}  # type: ignore[union-attr]
    world.run(60.0)
    assert all_alive(nodes)


def test_name_of_a_dead_member_can_be_reused_at_once() -> None:
    """The previous owner does not answer, so it is superseded and removed."""
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    newcomer = world.add("n3", address=ELSEWHERE)
    assert join(world, newcomer, nodes[0]) is None
    held = [*nodes[:3], newcomer]
    assert world.run_until(lambda: all_see(held, nodes[3], None), 30.0) is not None
    assert {shown(node, newcomer) for node in held} == {"n3"}
    assert not changes(nodes[0], ChangeKind.FAILED, nodes[3])


def test_new_identity_with_the_same_name_and_address_supersedes_the_old() -> None:
    """A machine that lost its data directory: the old id is removed, the new one keeps the name."""
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    newcomer = world.add("n3", address=nodes[3].address)
    assert join(world, newcomer, nodes[0]) is None
    held = [*nodes[:3], newcomer]
    assert world.run_until(lambda: all_see(held, nodes[3], None), 30.0) is not None
    assert all_alive(held)
    assert {shown(node, newcomer) for node in held} == {"n3"}


def test_name_of_a_live_member_is_rejected() -> None:
    world, nodes = local_cluster(4)
    newcomer = world.add("n3", address=ELSEWHERE)
    assert join(world, newcomer, nodes[0]) is Refusal.NAME_IN_USE
    assert all_see(nodes, newcomer, None)
    assert all_alive(nodes)


def test_name_of_the_seed_is_rejected() -> None:
    world, nodes = local_cluster(2)
    newcomer = world.add("n0", address=ELSEWHERE)
    assert join(world, newcomer, nodes[0]) is Refusal.NAME_IN_USE


def test_name_of_a_member_that_left_can_be_reused() -> None:
    world, nodes = local_cluster(3)
    world.perform_request(nodes[2], nodes[2].engine.leave(world.now))
    world.run(3.0)
    world.crash(nodes[2])
    newcomer = world.add("n2", address=ELSEWHERE)
    assert join(world, newcomer, nodes[0]) is None
    assert shown(nodes[1], newcomer) == "n2"
    assert status(nodes[1], nodes[2]) is None


def test_address_of_a_dead_member_can_be_reused() -> None:
    """The old member fails and the new one, which has a different name, is alive."""
    world, nodes = local_cluster(4)
    world.crash(nodes[3])
    newcomer = world.add("other", address=nodes[3].address)
    assert join(world, newcomer, nodes[0]) is None
    held = [*nodes[:3], newcomer]
    assert world.run_until(lambda: all_see(held, nodes[3], Status.FAILED), 30.0) is not None
    world.run(60.0)
    assert all_alive(held)


def test_older_id_keeps_a_duplicate_name_after_a_partition() -> None:
    """Both stay; the younger is shown as name~last4, with a conflict event on both sides."""
    world = World(1, transport=ObjectTransport)
    nodes = world.cluster(4)
    world.network.cut(nodes[:2], nodes[2:])
    older, younger = world.add("twin"), world.add("twin")
    world.network.cut([older], [*nodes[2:], younger])
    world.network.cut([younger], nodes[:2])
    assert join(world, older, nodes[0]) is None
    assert join(world, younger, nodes[2]) is None
    world.network.heal()
    held = [*nodes, older, younger]
    assert world.run_until(lambda: all_alive(held), 60.0) is not None
    for node in held:
        assert shown(node, older) == "twin"
        assert shown(node, younger) == f"twin~{format_ulid(younger.id)[-4:]}"
        assert len(changes(node, ChangeKind.CONFLICT)) == 1
    world.crash(older)
    assert world.run_until(lambda: status(nodes[0], older) is None, 30.0) is not None
    assert shown(nodes[0], younger) == "twin"
