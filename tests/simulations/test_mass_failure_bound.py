"""In the `lan` profile, every member knows of a dead rack or a split within 8.5 s, and tolerates an outage of 4.85 s.

Each trial has its own victims and phase.
"""

from random import Random

import pytest

from shoal.protocol.swim.settings import Settings
from shoal.simulations.world import Node, ObjectTransport, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive, failures
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

BOUND_S = 8.5
TOLERATED_S = 4.85


def trials(*cases: tuple[int, range]) -> list[object]:
    return long_cases(*((size, seed) for size, seeds in cases for seed in seeds))


ALL_TRIALS = trials((32, range(2, 22)), (100, range(2, 22)), (300, range(5)))
FEW_TRIALS = trials((32, range(2, 22)), (100, range(3)))


def start(size: int, seed: int, share: int, transport=ObjectTransport) -> tuple[World, list[Node], list[Node]]:
    """Return a settled cluster, one in `share` of its members, and the others."""
    rng = Random(seed)
    world = World(seed, Settings.lan(), transport=transport)
    nodes = rng.sample(world.settled(size), size)
    world.run(rng.uniform(3, 6))
    return world, nodes[: size // share], nodes[size // share :]


def declared_failed(node: Node) -> set[bytes]:
    return {change.id for change in failures([node])}


def check_split(world: World, left: list[Node], right: list[Node]) -> None:
    world.network.cut(left, right)
    world.run(BOUND_S)
    for own, other in ((left, right), (right, left)):
        lost = {node.id for node in other}
        assert [node.name for node in own if declared_failed(node) != lost] == []


@pytest.mark.parametrize(("size", "seed"), [(32, 1), *ALL_TRIALS])
def test_every_member_knows_of_a_dead_rack_within_the_bound(size, seed):
    world, rack, survivors = start(size, seed, share=4)
    for victim in rack:
        world.crash(victim, host=True)
    world.run(BOUND_S)
    lost = {victim.id for victim in rack}
    assert [node.name for node in survivors if declared_failed(node) != lost] == []


@pytest.mark.parametrize(("size", "seed"), [(100, 1), *ALL_TRIALS])
def test_every_member_knows_of_a_split_within_the_bound(size, seed):
    check_split(*start(size, seed, share=2))


@pytest.mark.parametrize("seed", [1, *long_cases(2, 3)])
def test_pull_alone_delivers_every_accusation_to_a_member_that_has_heard_of_a_few(seed, monkeypatch):
    """The ring passes nothing on, and gossip only the first nine accusations. The datagrams are encoded and sealed."""
    monkeypatch.setattr("shoal.protocol.swim.detector.ring_check.REPAIRS_MAX", 0)
    monkeypatch.setattr("shoal.protocol.swim.gossip.gossiper.Gossiper.broadcast_briefly", lambda *_: None)
    check_split(*start(40, seed, share=2, transport=SealedTransport))


@pytest.mark.parametrize(("size", "seed"), [(32, 1), *FEW_TRIALS])
@pytest.mark.parametrize("share", [2, 4], ids=["half", "quarter"])
@pytest.mark.parametrize("is_pause", [False, True], ids=["outage", "pause"])
def test_tolerated_outage_of_many_members_fails_nobody(size, seed, share, is_pause):
    world, victims, others = start(size, seed, share)
    if is_pause:
        for victim in victims:
            world.pause(victim, TOLERATED_S)
    else:
        world.network.cut(victims, others)
    world.run(TOLERATED_S)
    world.network.heal()
    world.run(2.0)
    assert world.run_until(lambda: all_alive(world.nodes), 60.0, 0.5) is not None
    assert not failures(world.nodes)


@pytest.mark.parametrize(("size", "seed"), [(32, 1), *FEW_TRIALS])
def test_dead_rack_on_a_lossy_network_fails_no_survivor(size, seed):
    world, rack, survivors = start(size, seed, share=4)
    world.network.loss = 0.2
    for victim in rack:
        world.crash(victim, host=True)
    world.run(30.0)
    assert {change.id for change in failures(survivors)} == {victim.id for victim in rack}
