"""Seats of a license: who gets the last one, who steps down, and what a partition may do to the count."""

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import SteppedDown
from shoal.protocol.swim.members.admission import Terms
from shoal.protocol.swim.settings import Settings
from shoal.simulations.run import Run
from shoal.simulations.scenarios import SCENARIOS
from shoal.simulations.world import Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.simulations.playbook import all_alive, all_see, status

SEATS = 5


def full_cluster(seats: int = SEATS, seed: int = 1, *, free: int = 0) -> tuple[World, list[Node]]:
    """Return a cluster of a license with some seats free, whose members joined a minute ago."""
    world = World(seed, Settings.local(seats=seats), transport=ObjectTransport)
    nodes = world.cluster(seats - free)
    world.run(60.0)
    return world, nodes


def gave_way(node: Node) -> bool:
    """Return whether a node stepped down."""
    return any(isinstance(refusal, SteppedDown) for refusal in node.refusals)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(1, 7))
@pytest.mark.parametrize("count", [2, 4])
def test_race_for_the_last_seat_has_one_winner(count: int, seed: int) -> None:
    world, nodes = full_cluster(seed=seed, free=1)
    newcomers = [world.add() for _ in range(count)]
    for newcomer, member in zip(newcomers, nodes, strict=False):
        world.join(newcomer, member)
    world.run(20.0)
    inside = [node for node in newcomers if status(nodes[0], node) is Status.ALIVE]
    assert len(inside) == 1
    assert all_alive([*nodes, *inside])
    for loser in newcomers:
        if loser not in inside and not gave_way(loser):
            world.join(loser, nodes[0])  # its stream may have been closed when the seat was taken, to make it retry
            world.run(2.0)
            assert loser.joins[-1].refusal is Refusal.NODE_LIMIT
    assert not any(gave_way(node) for node in nodes)


@pytest.mark.slow
@pytest.mark.parametrize("restarts", [False, True])
def test_node_that_returns_through_its_address_book_can_lose_the_last_seat(restarts: bool) -> None:
    """Its join never completes, because its seed is down."""
    world, nodes = full_cluster(3, free=1)
    winner, loser = sorted((world.add(), world.add()), key=lambda node: node.id)
    dead_seed = world.add()
    world.crash(dead_seed)
    world.join(loser, nodes[1])
    world.run(2.0)
    world.leave(loser)
    world.run(60.0)
    if restarts:
        world.crash(loser)
        world.restart(loser)
    world.network.cut([nodes[0], winner], [nodes[1], loser])
    world.join(winner, nodes[0])
    world.perform_request(loser, loser.engine.rejoin(world.now))
    world.join(loser, dead_seed)
    world.run(0.3)
    assert status(nodes[0], winner) is status(nodes[1], loser) is Status.ALIVE
    world.network.heal()
    world.run(60.0)
    assert all_alive([*nodes, winner])
    assert gave_way(loser)
    assert all_see([*nodes, winner], loser, Status.LEFT)


@pytest.mark.slow
def test_failed_member_keeps_its_seat_until_force_leave() -> None:
    world, nodes = full_cluster()
    world.crash(nodes[4])
    world.run(30.0)
    newcomer = world.add()
    world.join(newcomer, nodes[0])
    world.run(3.0)
    assert newcomer.joins[-1].refusal is Refusal.NODE_LIMIT
    world.perform_request(nodes[0], nodes[0].engine.force_leave(world.now, nodes[4].id, prune=False))
    world.run(3.0)
    world.join(newcomer, nodes[0])
    assert world.run_until(lambda: all_alive([*nodes[:4], newcomer]), 5.0) is not None


def test_revocation_frees_a_seat_at_once() -> None:
    """After reinstatement, there may be no seat left for the member."""
    world, nodes = full_cluster()
    world.revoke(nodes[0], nodes[4].id)
    world.run(1.0)
    newcomer = world.add()
    world.join(newcomer, nodes[1])
    assert world.run_until(lambda: all_alive([*nodes[:4], newcomer]), 5.0) is not None
    world.revoke(nodes[0], nodes[4].id, revoked=False)
    world.run(2.0)
    world.invite(nodes[1], nodes[4])
    world.run(5.0)
    assert nodes[1].joins[-1].refusal is Refusal.NODE_LIMIT
    assert all_alive([*nodes[:4], newcomer])


@pytest.mark.slow
def test_successive_newcomers_keep_seats_freed_by_force_leave() -> None:
    """Each newcomer is still confirming that the force-left members are gone when the next one joins."""
    world, nodes = full_cluster(7)
    for node in nodes[5:]:
        world.crash(node)
    world.run(60.0)
    for node in nodes[5:]:
        world.perform_request(nodes[0], nodes[0].engine.force_leave(world.now, node.id, prune=False))
    world.run(3.0)
    newcomers = []
    for place in range(2):
        newcomers.append(world.add())
        world.join(newcomers[-1], nodes[place + 1])
        world.run(2.0)
    world.run(60.0)
    assert not any(gave_way(node) for node in newcomers)
    assert all_alive([*nodes[:5], *newcomers])


@pytest.mark.slow
def test_partition_that_gave_seats_away_heals_with_more_members_than_seats() -> None:
    """No member is removed, and joins are rejected until a seat is free."""
    world, nodes = full_cluster()
    left, right = nodes[:3], nodes[3:]
    world.network.cut(left, right)
    world.run(60.0)
    for node in right:
        world.perform_request(nodes[0], nodes[0].engine.force_leave(world.now, node.id, prune=False))
    world.run(5.0)
    newcomers = [world.add(), world.add()]
    world.network.cut(newcomers, right)
    for newcomer in newcomers:
        world.join(newcomer, nodes[0])
    world.run(30.0)
    assert all_alive([*left, *newcomers])
    world.network.heal()
    everybody = [*nodes, *newcomers]
    assert world.run_until(lambda: all_alive(everybody), 60.0) is not None
    assert {node.engine.membership.admission.excess for node in everybody} == {2}
    late = world.add()
    for turn in range(12):
        world.join(late, everybody[turn % len(everybody)])
        world.run(5.0)
        assert late.joins[-1].refusal is Refusal.NODE_LIMIT
    assert all_alive(everybody)
    for node in (newcomers[0], nodes[4], nodes[3]):
        world.leave(node)
    world.run(10.0)
    world.join(late, nodes[0])
    world.run(5.0)
    assert all_alive([*nodes[:3], newcomers[1], late])


@pytest.mark.slow
def test_renewed_license_admits_newcomers_and_an_expired_one_does_not() -> None:
    """Existing members are unaffected in both cases."""
    world, nodes = full_cluster()
    late = world.add()
    for terms, refusal in ((Terms("", SEATS + 1, expired=True), Refusal.LICENSE_EXPIRED), (Terms("", SEATS + 1), None)):
        for node in (*nodes, late):
            node.engine.change_terms(terms)
        world.join(late, nodes[1])
        world.run(5.0)
        assert late.joins[-1].refusal is refusal
    assert all_alive([*nodes, late])
    for node in nodes:
        node.engine.change_terms(Terms("", SEATS + 1, expired=True))
    world.crash(nodes[2])
    world.run(30.0)
    world.restart(nodes[2])
    assert world.run_until(lambda: all_alive([*nodes, late]), 20.0) is not None
    assert not all_see(nodes, late, None)


@pytest.mark.parametrize(
    ("scenario", "seed", "nodes"),
    [
        ("last_seat", 1, 9),
        ("last_seat", 5, 11),
        ("last_seat", 73, 13),
        ("last_seat", 264, 11),
        ("seats_partition", 8, 7),
        ("seats_partition", 26, 11),
        ("revocation", 12, 16),
        ("revocation", 3, 16),
    ],
)
@pytest.mark.long
def test_seat_race_regression_plans_pass(scenario: str, seed: int, nodes: int) -> None:
    """The losers of a race must be identified, and must not step down too early."""
    one = SCENARIOS[scenario]
    assert Run(one.plan(seed, nodes), one).carry_out("").violations == ()
