"""Rotating the cluster's keys in a world of sealed bytes."""

import pytest

from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rotation import RotationDone
from shoal.protocol.swim.settings import Settings
from shoal.protocol.wire.key_change import derive_key_id
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive, all_see, failures
from tests.simulations.world.sealed_cluster import sealed_cluster

ALL = (0, 1, 2, 3, 4)


def rotate(world: World, transport: SealedTransport, node: Node) -> bytes:
    """Add a key, activate it once all members have confirmed it, and return the previous key's ID."""
    former = transport.keyring(node).primary
    key_id = transport.add_key(node)
    assert world.run_until(lambda: not transport.keys.not_shown_by(node, key_id), 30.0) is not None
    transport.use_key(node, key_id)
    return former


@pytest.mark.slow
def test_sealed_key_rotation_reaches_all_under_loss() -> None:
    """Adds, activates and retires under 20% loss. No member drops out, and the old key is gone everywhere."""
    world, transport, nodes = sealed_cluster()
    world.network.loss = 0.2
    former = rotate(world, transport, nodes[1])
    present = transport.keyring(nodes[1]).primary
    assert present != former
    in_use = [transport.keyring(node) for node in nodes]
    assert world.run_until(lambda: {keyring.primary for keyring in in_use} == {present}, 30.0) is not None
    assert transport.key_holders() == {present: ALL, former: ALL}
    transport.retire_key(nodes[2], former)
    assert world.run_until(lambda: transport.key_holders() == {present: ALL}, 30.0) is not None
    world.network.loss = 0.0
    world.run(60.0)
    assert all_alive(nodes)
    assert failures(nodes) == []


@pytest.mark.slow
def test_key_activation_needs_all_confirmations_or_force() -> None:
    world, transport, nodes = sealed_cluster()
    world.pause(nodes[4], 1.0)
    key_id = transport.add_key(nodes[0], bytes(range(32)))
    assert key_id == derive_key_id(bytes(range(32)))
    world.run(0.5)
    with pytest.raises(InvalidRequest, match="1 of 5 live members have not confirmed key"):
        transport.use_key(nodes[0], key_id)
    assert transport.key_holders()[key_id] == (0, 1, 2, 3)
    transport.use_key(nodes[0], key_id, force=True)
    world.run(20.0)
    assert {transport.keyring(node).primary for node in nodes} == {key_id}
    assert all_alive(nodes)


@pytest.mark.slow
def test_keys_survive_a_restart() -> None:
    """A member that missed a rotation also returns with the key that it still has."""
    world, transport, nodes = sealed_cluster()
    world.crash(nodes[4])
    world.run(0.1)
    assert world.run_until(lambda: all_see(nodes[:4], nodes[4], nodes[0].changes[-1].status), 60.0) is not None
    world.run(30.0)
    rotate(world, transport, nodes[0])
    present = transport.keyring(nodes[0]).primary
    world.restart(nodes[4])
    assert transport.keyring(nodes[4]).primary != present
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None
    assert world.run_until(lambda: transport.keyring(nodes[4]).primary == present, 60.0) is not None
    world.crash(nodes[4])
    world.restart(nodes[4])
    keyring = transport.keyring(nodes[4])
    assert keyring.primary == present
    assert nodes[4].engine.keys.digest == keyring.digest


@pytest.mark.slow
def test_added_key_is_confirmed_promptly() -> None:
    """The adding node asks for confirmations instead of waiting for probes."""
    world = World(1, Settings.lan(), transport=SealedTransport)
    nodes = world.cluster(20)
    world.run(20.0)
    transport = world.transport
    assert isinstance(transport, SealedTransport)
    key_id = transport.add_key(nodes[0])
    assert world.run_until(lambda: not transport.keys.not_shown_by(nodes[0], key_id), 3.0) is not None


@pytest.mark.slow
def test_absent_member_returns_with_a_retired_key_after_the_others_restart() -> None:
    """The members that may still use the old key are stored on disk. The returning member gets the new key."""
    world, transport, nodes = sealed_cluster()
    world.crash(nodes[4])
    world.run(30.0)
    transport.retire_key(nodes[0], rotate(world, transport, nodes[0]))
    world.run(5.0)
    for node in nodes[:4]:
        world.crash(node)
        world.restart(node)
    world.run(5.0)
    world.restart(nodes[4])
    assert world.run_until(lambda: all_alive(nodes), 30.0) is not None
    assert {transport.keyring(node).key_ids for node in nodes} == {(transport.keyring(nodes[0]).primary,)}


@pytest.mark.slow
def test_key_changes_apply_despite_clock_skew() -> None:
    """A change from a clock two years ahead is merged everywhere, and superseded by one from a clock in 1970."""
    world, transport, nodes = sealed_cluster()
    nodes[3].clock.wall_offset_s = 2 * 365 * 86_400.0
    nodes[1].clock.wall_offset_s = -50 * 365 * 86_400.0
    rotate(world, transport, nodes[3])
    world.run(5.0)
    rotate(world, transport, nodes[1])
    world.run(5.0)
    present = transport.keyring(nodes[1]).primary
    assert {transport.keyring(node).primary for node in nodes} == {present}
    assert all_alive(nodes)


@pytest.mark.slow
def test_sealed_rotation_leaves_one_key_and_lets_an_absent_member_return() -> None:
    world, transport, nodes = sealed_cluster()
    world.run(70.0)
    world.crash(nodes[4])
    world.run(30.0)
    transport.keys.rotate(nodes[0])
    world.run(5.0)
    (done,) = transport.keys.rotations
    assert isinstance(done, RotationDone)
    assert (done.missing, done.away) == ((), (nodes[4].id,))
    assert transport.key_holders() == {done.key_id: (0, 1, 2, 3)}
    world.restart(nodes[4])
    assert world.run_until(lambda: transport.key_holders() == {done.key_id: ALL}, 60.0) is not None
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None


def test_keys_of_a_stopped_process_cannot_be_changed() -> None:
    world, transport, nodes = sealed_cluster(2)
    world.crash(nodes[1])
    with pytest.raises(InvalidRequest, match="n1: it is not running"):
        transport.add_key(nodes[1])
    assert transport.keyring(nodes[1]).digest == transport.keyring(nodes[0]).digest
