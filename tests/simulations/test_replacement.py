"""A rebuilt machine takes over its name, and its predecessor is retired."""

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, World
from tests.simulations.playbook import all_alive, all_see, changes, lan_cluster


def listed(node: Node) -> list[tuple[str, Status]]:
    membership = node.engine.membership
    return sorted((membership.shown_name(member), member.status) for member in membership)


def assert_exactly(nodes: list[Node]) -> None:
    for node in nodes:
        assert listed(node) == sorted((one.name, Status.ALIVE) for one in nodes)
        assert node.engine.membership.seats_taken == len(nodes)
    assert len({node.engine.membership.hash.digest for node in nodes}) == 1


def replace(world: World, old: Node, seed: Node, *, same_address: bool = False) -> Node:
    new = world.add(old.name, address=old.address if same_address else None)
    world.join(new, seed)
    world.run(2.0)
    assert new.joins[-1].refusal is None
    return new


@pytest.mark.slow
@pytest.mark.parametrize("seats", [None, 5])
@pytest.mark.parametrize("same_address", [True, False])
@pytest.mark.parametrize("old_is", ["undetected", "restarting", "failed", "left"])
def test_three_replacements_leave_five_members(old_is: str, same_address: bool, seats: int | None) -> None:
    world, (*others, new) = lan_cluster(5, settings=Settings.lan(seats=seats))
    world.run(40.0)
    for seed in others[:3]:
        old = new
        if old_is == "left":
            world.leave(old)
            world.run(3.0)
        if old_is == "restarting":
            world.perform_request(old, old.engine.announce_restart(old.now(world.now), 120.0))
            world.run(0.5)
        world.crash(old, host=old_is in ("undetected", "restarting"))
        if old_is == "failed":
            world.run(15.0)
        new = replace(world, old, seed, same_address=same_address)
        assert not changes(new, ChangeKind.CONFLICT)
        for node in others:
            assert [change.name for change in changes(node, ChangeKind.JOIN, new)] == ["n4"]
    world.run(30.0)
    assert_exactly([*others, new])
    for node in others:
        assert len(changes(node, ChangeKind.FAILED)) == (3 if old_is == "failed" else 0)
        assert len(changes(node, ChangeKind.LEAVE)) == 3
        assert [change.name[:3] for change in changes(node, ChangeKind.REAP)] == ["n4~"] * 3
        assert not changes(node, ChangeKind.CONFLICT)


@pytest.mark.slow
@pytest.mark.parametrize("lives_s", [0.0, 30.0])
def test_replacement_fails_under_its_plain_name(lives_s: float) -> None:
    world, (*others, old) = lan_cluster(5)
    world.crash(old, host=True)
    new = replace(world, old, others[0])
    world.run(lives_s)
    world.crash(new)
    world.run(40.0)
    for node in others:
        assert listed(node)[4:] == [("n4", Status.FAILED)]
        assert [(change.id, change.name) for change in changes(node, ChangeKind.FAILED)] == [(new.id, "n4")]


@pytest.mark.slow
def test_observers_that_missed_a_replacement_agree() -> None:
    world, (seed, other, restarted, paused, old) = lan_cluster(5)
    world.crash(restarted)
    world.network.cut([paused], [seed, other, old])
    world.pause(paused, 40.0)
    world.crash(old)
    world.run(20.0)
    new = replace(world, old, seed)
    world.run(17.0)
    world.network.heal()
    world.restart(restarted)
    late = world.add("late")
    world.join(late, paused)
    world.run(60.0)
    assert_exactly([seed, other, restarted, paused, new, late])
    assert not changes(late, ChangeKind.FAILED, old)


@pytest.mark.slow
def test_partitioned_predecessor_returns() -> None:
    world, (*others, old) = lan_cluster(5, settings=Settings.lan(seats=5))
    world.network.cut([old], others)
    world.run(60.0)
    new = replace(world, old, others[0])
    world.network.cut([old], [new])
    world.run(60.0)
    assert all_see(others, old, None)
    world.network.heal()
    assert world.run_until(lambda: all_alive([*others, old, new]), 90.0) is not None
    assert all(changes(node, ChangeKind.CONFLICT) for node in others)
    world.leave(old)
    world.run(5.0)
    assert_exactly([*others, new])


@pytest.mark.slow
def test_original_machine_replaces_its_failed_replacement() -> None:
    world, (*others, old) = lan_cluster(5)
    world.crash(old)
    world.crash(replace(world, old, others[0]))
    world.run(40.0)
    world.restart(old)
    world.run(30.0)
    assert_exactly([*others, old])


def test_live_member_keeps_its_seat() -> None:
    world, nodes = lan_cluster(5, settings=Settings.lan(seats=5))
    rival = world.add("n4")
    world.join(rival, nodes[0])
    world.run(5.0)
    assert rival.joins[-1].refusal is Refusal.NAME_IN_USE
    assert_exactly(nodes)
