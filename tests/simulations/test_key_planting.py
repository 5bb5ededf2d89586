"""No key that an insider knew before a rotation survives it. All messages are encrypted."""

import pytest

from shoal.protocol.rekey.rotation import RotationDone
from shoal.protocol.swim.keys.key_file import encode_key_file, parse_key_file
from shoal.protocol.swim.keys.keyring import FORMER_MAX, RETIRED_MAX, Keyring
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_VERSION_MAX, KeyChange, KeyStep, derive_key_id
from shoal.protocol.wire.message import Claim, Packet
from shoal.simulations.attackers.signer import own_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.key_harness import SETTLED_S, dial_sync, settled
from tests.simulations.playbook import all_alive

PLANTED = bytes(range(CLUSTER_KEY_SIZE))
PLANTED_ID = derive_key_id(PLANTED)
LATE = KEY_VERSION_MAX - 1_000
"""A version that no honest clock reaches."""
STAGES = {"added": 1, "used": 2, "alone": 3}
"""How many of the three changes a member is sent: add the key, use it, retire the old one."""


def send(world: World, sender: Node, target: Node, *changes: KeyChange) -> None:
    """Send one member some changes, and wait only until they arrive."""
    world.transport.inject(sender, target, Packet((), tuple(map(Claim, changes))), sender.engine.local.record)
    world.run(0.002)


def plant(
    world: World,
    transport: SealedTransport,
    by: Node,
    at: Node,
    stage: str,
    *,
    rotates: bool = False,
    version: int = LATE,
) -> None:
    """Advance the planted key to the given stage at one member."""
    steps = ((KeyStep.ADD, PLANTED), (KeyStep.USE, PLANTED_ID), (KeyStep.RETIRE, transport.keyring(at).primary))
    sign = own_signer(world, by).change_keys
    send(world, by, at, *(sign(step, version, key, rotates=rotates) for step, key in steps[: STAGES[stage]]))
    assert PLANTED_ID in transport.keyring(at).key_ids, "the attack must take effect"


def rotate(world: World, transport: SealedTransport, node: Node, *revoked: Node) -> bytes:
    """Revoke some members, replace the key, and return the id of the new one."""
    for one in revoked:
        world.revoke(node, one.id)
    transport.keys.rotations.clear()
    transport.keys.rotate(node)
    world.run_until(lambda: bool(transport.keys.rotations), 60.0)
    (done,) = transport.keys.rotations
    assert isinstance(done, RotationDone), done
    return done.key_id


def replace_by_hand(world: World, transport: SealedTransport, node: Node) -> bytes:
    """Add a key, use it and retire the old one, as `shoal keys` does; return the id of the new one."""
    old, new = transport.keyring(node).primary, transport.add_key(node)
    world.run(1.0)
    transport.use_key(node, new)
    world.run(1.0)
    transport.retire_key(node, old)
    world.run(1.0)
    return new


def key_file_of(transport: SealedTransport, node: Node) -> Keyring:
    """Return what a copy of a member's `cluster.key` holds."""
    return parse_key_file(encode_key_file(transport.keyring(node)))


def held_after_syncs(world: World, transport: SealedTransport, nodes: list[Node]) -> set[tuple[bytes, ...]]:
    """Sync the last member with every other member twice, and return the members' key sets."""
    for node in 2 * nodes[:-1]:
        dial_sync(world, nodes[-1], node.id)
        world.run(1.5)
    return {transport.keyring(node).key_ids for node in nodes}


@pytest.mark.slow
@pytest.mark.parametrize("rotates", [False, True])
@pytest.mark.parametrize("stage", STAGES)
@pytest.mark.parametrize("planter", ["revoked", "gone"])
def test_key_planted_at_an_absent_member_is_dropped(planter: str, stage: str, rotates: bool) -> None:
    """The insider plants it under the id that is revoked, or under another one that leaves before the rotation."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    plant(world, transport, mallory, away, stage, rotates=rotates)
    world.crash(away)
    if planter == "gone":
        world.leave(mallory)
    world.run(15.0)
    new = rotate(world, transport, honest[0], *([mallory] if planter == "revoked" else []))
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,)}
    assert all(transport.keyring(node).key_for(PLANTED_ID, mallory.id) is None for node in (*honest, away))


@pytest.mark.slow
@pytest.mark.parametrize("stage", ["added", "used"])
def test_key_planted_during_a_rotation_is_dropped(stage: str) -> None:
    """An identity that came after the revocation plants it at a member that holds the new key already."""
    world, transport, nodes = settled(4)
    *honest, silent, mallory = nodes
    world.revoke(honest[0], mallory.id)
    world.run(1.0)
    again = world.add("again")
    world.join(again, honest[1])
    world.run(57.0)
    world.crash(silent)  # the rotation waits for it
    transport.keys.rotate(honest[0])
    assert world.run_until(lambda: len(transport.keyring(honest[1]).key_ids) == 2, 15.0) is not None
    new = transport.keyring(honest[1]).newest_key_id
    world.network.cut(honest[:1], honest[1:])
    world.run(4.0)
    plant(world, transport, again, honest[1], stage)
    world.network.heal()
    world.run(30.0)
    assert held_after_syncs(world, transport, honest) == {(new,)}


@pytest.mark.slow
def test_key_added_by_an_honest_member_before_its_absence_is_dropped() -> None:
    """The insider was the only one that received it."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    world.network.cut([away, mallory], honest)
    known = transport.add_key(away)
    world.run(0.1)
    assert known in transport.keyring(mallory).key_ids
    world.crash(away)
    world.run(15.0)
    new = rotate(world, transport, honest[0], mallory)
    world.network.heal()
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,)}


@pytest.mark.slow
def test_planted_key_is_dropped_after_a_manual_key_replacement() -> None:
    """The member that was away never needs the key of the rotation, and still learns of the rotation."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    plant(world, transport, mallory, away, "used")
    world.crash(away)
    world.leave(mallory)
    world.run(15.0)
    rotate(world, transport, honest[0])
    latest = replace_by_hand(world, transport, honest[1])
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(latest,)}


@pytest.mark.slow
def test_planted_key_is_dropped_when_the_insider_also_added_the_old_key() -> None:
    """Its revocation drops one of the two at the member that was away, which must not be left with the planted one."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    for _ in range(FORMER_MAX + 1):  # the first key of the cluster is forgotten
        replace_by_hand(world, transport, mallory)
    plant(world, transport, mallory, away, "used")
    world.crash(away)
    world.run(15.0)
    new = rotate(world, transport, honest[0], mallory)
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,)}


def test_key_that_was_retired_before_the_rotation_admits_no_revoked_member() -> None:
    """The insider is reinstated, and presents a key that was retired while it was a member."""
    world, transport, nodes = settled(3)
    *honest, mallory = nodes
    first = transport.keyring(mallory).copy()
    replace_by_hand(world, transport, mallory)
    world.crash(mallory)
    rotate(world, transport, honest[0], mallory)
    world.revoke(honest[1], mallory.id, revoked=False)
    world.run(2.0)
    mallory.disk.keyring = first
    world.restart(mallory)
    world.join(mallory, honest[0])
    world.run(5.0)
    assert not any(node.engine.membership.is_live(mallory.id) for node in honest)


def test_key_retired_before_a_rotation_is_never_reactivated() -> None:
    """Its activation has a high version, so it would replace the new key if that were retired."""
    world, transport, nodes = settled(3)
    *honest, mallory = nodes
    sign = own_signer(world, mallory).change_keys
    for node in honest:
        plant(world, transport, mallory, node, "used")
        send(world, mallory, node, sign(KeyStep.RETIRE, 1, PLANTED_ID))
    new = rotate(world, transport, honest[0], mallory)
    send(world, honest[0], honest[1], own_signer(world, honest[0]).change_keys(KeyStep.RETIRE, 1, new))
    assert held_after_syncs(world, transport, honest) == {(new,)}


def flush_retired(world: World, transport: SealedTransport, mallory: Node) -> None:
    """Add and retire so many keys that nobody remembers those that were retired before."""
    for _ in range(RETIRED_MAX):
        key_id = transport.add_key(mallory)
        world.run(1.0)
        transport.retire_key(mallory, key_id)
        world.run(1.0)


@pytest.mark.slow
def test_key_of_an_earlier_rotation_is_not_replayed() -> None:
    """An honest member signed it, and the insider sends it again to one that is away and has forgotten it."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    earlier = rotate(world, transport, honest[0])
    recorded = [one for one in transport.keyring(mallory).changes if one.key_id == earlier]
    rotate(world, transport, honest[0])
    flush_retired(world, transport, mallory)
    send(world, mallory, away, *recorded)
    world.crash(away)
    world.run(15.0)
    new = rotate(world, transport, honest[0], mallory)
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,)}


@pytest.mark.slow
def test_original_key_file_does_not_restore_a_retired_key() -> None:
    """A node merges its key file at each start, and the insider made it forget that this key was retired."""
    world, transport, nodes = settled(3)
    node, _, mallory = nodes
    key_file = transport.keyring(node).copy()
    replace_by_hand(world, transport, mallory)
    flush_retired(world, transport, mallory)
    new = rotate(world, transport, node, mallory)
    stored = transport.keyring(node).copy()
    assert not stored.merge(key_file)
    assert stored.key_ids == (new,)


@pytest.mark.slow
def test_member_reached_first_by_the_insider_does_not_spread_its_key() -> None:
    """A freshly started node follows the revoked member's rotation, but the others keep their own."""
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    world.crash(away)
    world.run(15.0)
    world.network.cut([mallory, away], honest)
    new = rotate(world, transport, honest[0], mallory)
    world.restart(away)
    plant(world, transport, mallory, away, "alone", rotates=True)
    world.network.mend([away], honest)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,), (PLANTED_ID,)}
    assert {transport.keyring(node).key_ids for node in honest} == {(new,)}


@pytest.mark.slow
def test_restart_with_the_current_key_file_drops_a_planted_key() -> None:
    world, transport, nodes = settled(4)
    *honest, away, mallory = nodes
    plant(world, transport, mallory, away, "alone", version=transport.keyring(away).primary_stamp + 1)
    world.crash(away)
    world.leave(mallory)
    world.run(15.0)
    new = rotate(world, transport, honest[0])
    assert transport.keyring(away).merge(key_file_of(transport, honest[0]))
    world.restart(away)
    world.run(3.0)
    assert held_after_syncs(world, transport, [*honest, away]) == {(new,)}


@pytest.mark.slow
def test_member_that_was_away_follows_rotations_of_a_newcomer() -> None:
    """It never knew the member that made the second rotation, and that one never knew its key."""
    world, transport, nodes = settled(3)
    *honest, away = nodes
    world.crash(away)
    world.run(15.0)
    rotate(world, transport, honest[0])
    newcomer = world.add("newcomer")
    world.join(newcomer, honest[0])
    world.run(SETTLED_S)
    new = rotate(world, transport, newcomer)
    world.restart(away)
    assert world.run_until(lambda: all_alive([*nodes, newcomer]), 60.0) is not None
    assert held_after_syncs(world, transport, [*honest, newcomer, away]) == {(new,)}


@pytest.mark.slow
def test_rotations_on_both_sides_of_a_partition_leave_one_key() -> None:
    """Neither side knows the other's key, and all follow the later rotation."""
    world, transport, nodes = settled(4)
    world.network.cut(nodes[:2], nodes[2:])
    world.run(15.0)
    rotate(world, transport, nodes[0])
    later = rotate(world, transport, nodes[2])
    world.network.heal()
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None
    assert held_after_syncs(world, transport, nodes) == {(later,)}


@pytest.mark.slow
@pytest.mark.parametrize("file", ["between", "first"])
def test_stale_key_file_removes_no_key(file: str) -> None:
    """The node never had the file's key, because it was absent while that was active or joined later."""
    world, transport, nodes = settled(3)
    *honest, node = nodes
    stale = key_file_of(transport, honest[0])
    world.crash(node)
    world.run(15.0)
    rotate(world, transport, honest[0])
    if file == "between":
        stale = key_file_of(transport, honest[0])
    new = rotate(world, transport, honest[0])
    world.restart(node)
    world.run(3.0)
    assert held_after_syncs(world, transport, nodes) == {(new,)}
    stored = transport.keyring(node).copy() if file == "between" else key_file_of(transport, node)
    assert not stored.merge(stale)
    assert stored.key_ids == (new,)
