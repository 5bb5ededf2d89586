"""The license and the node limit are enforced in joins, gossip and syncs."""

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.status import Status
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.message import Claim
from shoal.simulations.world import World
from shoal.simulations.world.object_transport import ObjectTransport
from tests.protocol.wire.sample import author
from tests.simulations.playbook import all_alive, all_see, deliver, status


def test_join_over_the_limit_is_rejected_with_node_limit() -> None:
    world = World(1, Settings.lan(members_max=3), transport=ObjectTransport)
    nodes = world.cluster(3)
    extra = world.add()
    world.join(extra, nodes[0])
    world.run(5.0)
    assert extra.joins[-1].refusal is Refusal.NODE_LIMIT
    assert all_see(nodes, extra, None)


def test_leaving_frees_a_seat() -> None:
    world = World(1, Settings.lan(members_max=3), transport=ObjectTransport)
    nodes = world.cluster(3)
    world.perform_request(nodes[2], nodes[2].engine.leave(world.now))
    world.run(5.0)
    extra = world.add()
    world.join(extra, nodes[0])
    world.run(5.0)
    assert all_alive([*nodes[:2], extra])


def test_six_concurrent_joins_fill_exactly_three_seats() -> None:
    world = World(1, Settings.lan(members_max=4), transport=ObjectTransport)
    seed = world.add()
    guests = [world.add() for _ in range(6)]
    for guest in guests:
        world.join(guest, seed)
    world.run(10.0)
    inside = [guest for guest in guests if guest.joins[-1].peer == seed.id]
    assert len(inside) == 3
    assert all_alive([seed, *inside])
    for guest in guests:
        if guest not in inside:
            assert status(seed, guest) is None
            world.join(guest, seed)
    world.run(5.0)
    assert {guest.joins[-1].refusal for guest in guests if guest not in inside} == {Refusal.NODE_LIMIT}


@pytest.mark.parametrize("by", ["gossip", "sync"])
def test_gossiped_record_over_the_limit_is_rejected(by: str) -> None:
    """A node without the limit admits the member, but the others do not."""
    world = World(1, Settings.lan(members_max=3), transport=ObjectTransport)
    nodes = world.cluster(2)
    lax = world.add(settings=Settings.lan())
    world.join(lax, nodes[0])
    world.run(3.0)
    extra = Claim(author(99).record(5))
    if by == "gossip":
        deliver(world, lax, nodes[0], extra)
    else:
        deliver(world, lax, lax, extra)
    world.run(60.0)
    assert all(node.engine.membership.get(author(99).id) is None for node in nodes)
    assert nodes[0].engine.counters.claims_refused + nodes[1].engine.counters.claims_refused > 0
    assert all_see(nodes, lax, Status.ALIVE)


def test_different_license_is_rejected_whichever_side_dials() -> None:
    world = World(1, Settings.lan(license_id="acme"), transport=ObjectTransport)
    nodes = world.cluster(2)
    for settings in (Settings.lan(), Settings.lan(license_id="other")):
        stranger = world.add(settings=settings)
        world.join(stranger, nodes[0])
        world.run(3.0)
        assert stranger.joins[-1].refusal is Refusal.LICENSE_MISMATCH
        world.join(nodes[1], stranger)
        world.run(3.0)
        assert nodes[1].joins[-1].refusal is Refusal.LICENSE_MISMATCH
        assert all_see(nodes, stranger, None)
        assert len(stranger.engine.membership) == 1


def test_different_license_is_rejected_in_gossip() -> None:
    world = World(1, Settings.lan(license_id="acme"), transport=ObjectTransport)
    nodes = world.cluster(2)
    deliver(world, nodes[1], nodes[0], Claim(author(99).record(5, license_id="other")))
    assert nodes[0].engine.membership.get(author(99).id) is None
    assert nodes[0].engine.counters.claims_refused == 1


def test_partition_of_a_full_cluster_heals() -> None:
    """Returning members need no new seat."""
    world = World(1, Settings.local(members_max=4), transport=ObjectTransport)
    nodes = world.cluster(4)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(60.0)
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None
