"""Regression tests for insider attacks on key rotation, with all messages encrypted."""

import pytest

from shoal.protocol.rekey.rotation import RotationDone
from shoal.protocol.swim.members import fact_store as facts
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KEY_VERSION_MAX, KeyStep, derive_key_id
from shoal.protocol.wire.message import Claim, KeysShown, Packet, Ping
from shoal.simulations.attackers.signer import made_up_signer, own_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.key_harness import SETTLED_S, dial_sync, settled
from tests.simulations.playbook import all_alive
from tests.simulations.world.sealed_cluster import sealed_cluster

pytestmark = pytest.mark.slow


def restart_each(world: World, nodes: list[Node], pause_s: float) -> None:
    """Restart the nodes in turn, with two seconds of downtime each."""
    for node in nodes:
        world.crash(node)
        world.run(2.0)
        world.restart(node)
        world.run(pause_s)


def new_key(transport: SealedTransport) -> bytes:
    """Return the key that the only rotation activated."""
    (done,) = transport.keys.rotations
    assert isinstance(done, RotationDone), done
    return done.key_id


# --- who is sent the new key --------------------------------------------------------------------------


def test_new_identity_that_claims_to_have_the_new_key_is_not_sent_it() -> None:
    world, transport, nodes = settled(6)
    world.revoke(nodes[0], nodes[5].id)
    transport.keys.rotate(nodes[0])
    thief = world.add("thief")
    old, gate = transport.keyring(thief).primary, transport.guard_of(thief).cipher
    lies = 0
    while not transport.keys.rotations:
        for node in nodes[:5]:
            shown = gate.shown_key(node.id)
            is_new = bool(shown) and shown != old
            packet = Packet((KeysShown((shown or b"",), 0) if is_new else Ping(lies),))
            transport.inject(thief, node, packet, thief.engine.local.record)
            if is_new:
                lies += 1
                dial_sync(world, thief, node.id)
        world.run(0.01)
    world.run(5.0)
    assert lies
    assert new_key(transport) not in transport.keyring(thief).key_ids


def cut_off(world: World, nodes: list[Node], revoked: list[Node]) -> Node:
    """Partition off the fourth node and those to be revoked, since an attacker ignores revocations."""
    away, honest = nodes[3], nodes[:3]
    world.network.cut([away], honest)
    world.network.cut(revoked, honest)
    world.run(15.0)
    for node in revoked:
        world.revoke(nodes[0], node.id)
    return away


def steal_from(world: World, away: Node, revoked: list[Node]) -> None:
    """Reconnect the absent member while the revoked ones keep syncing with it."""
    world.network.mend([away], world.nodes[:3])
    for _ in range(500):
        for node in revoked:
            dial_sync(world, node, away.id)
        world.run(0.02)


def test_member_reinstated_by_its_own_fake_identity_gets_no_new_key() -> None:
    world, transport, nodes = settled(5)
    revoked = nodes[4:]
    away = cut_off(world, nodes, revoked)
    transport.keys.rotate(nodes[0])
    thief = world.add("thief")
    word = own_signer(world, thief).revoke(revoked[0].id, world.unix_ms(thief) + 60_000, revoked=False)
    for node in nodes[:3]:
        transport.inject(thief, node, Packet((), (Claim(word),)), thief.engine.local.record)
    assert world.run_until(lambda: bool(transport.keys.rotations), 105.0) is not None
    steal_from(world, away, revoked)
    assert new_key(transport) in transport.keyring(away).key_ids
    assert new_key(transport) not in transport.keyring(revoked[0]).key_ids


def test_reinstated_member_gets_the_key_of_a_later_rotation() -> None:
    world, transport, nodes = settled(4)
    world.revoke(nodes[0], nodes[3].id)
    world.run(5.0)
    word = own_signer(world, nodes[1]).revoke(nodes[3].id, world.unix_ms(nodes[1]), revoked=False)
    world.perform_request(nodes[1], nodes[1].engine.merge_revocation(nodes[1].now(world.now), word))
    world.run(5.0)
    world.join(nodes[3], nodes[1])
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None
    world.run(SETTLED_S)
    transport.keys.rotate(nodes[0])
    world.run(20.0)
    assert all(transport.keyring(node).key_ids == (new_key(transport),) for node in nodes)


def test_revoked_members_with_many_facts_get_no_new_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """A returning member reads all revocations before it gets the key, however many facts they remove."""
    monkeypatch.setattr(facts, "FACTS_MAX", 16)
    world, transport, nodes = sealed_cluster(6)
    for node in nodes[4:]:
        for number in range(9):
            world.put_fact(node, b"%d" % number, b"x")
    world.run(SETTLED_S)
    away = cut_off(world, nodes, nodes[4:])
    transport.keys.rotate(nodes[0])
    world.run(15.0)
    steal_from(world, away, nodes[4:])
    assert new_key(transport) in transport.keyring(away).key_ids
    assert not any(new_key(transport) in transport.keyring(node).key_ids for node in nodes[4:])


# --- who comes back -----------------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["rotated", "flushed", "by hand"])
def test_member_that_was_down_comes_back(kind: str) -> None:
    """It returns with its old key after a rotation, even if an insider retired keys."""
    world, transport, nodes = settled(5)
    away, mallory = nodes[3], nodes[4]
    world.crash(away)
    world.run(20.0)
    if kind != "by hand":
        transport.keys.rotate(nodes[0])
        world.run(10.0)
    if kind == "flushed":
        for _ in range(4):
            key = transport.add_key(mallory)
            world.run(2.0)
            transport.retire_key(mallory, key)
            world.run(2.0)
    if kind == "by hand":
        old = transport.keyring(mallory).primary
        key = transport.add_key(mallory)
        world.run(2.0)
        transport.use_key(mallory, key, force=True)
        world.run(2.0)
        transport.retire_key(mallory, old)
        world.run(2.0)
        assert old not in transport.keyring(nodes[0]).key_ids
    world.restart(away)
    back_s = world.run_until(lambda: all_alive(nodes), 60.0)
    assert back_s is not None
    assert back_s < 10.0


@pytest.mark.parametrize("seed", range(1, 7))
def test_simultaneous_rotations_leave_one_key(seed: int) -> None:
    """Both activate their key in the same millisecond and retire the other's."""
    world, transport, nodes = settled(5, seed)
    transport.keys.rotate(nodes[0])
    transport.keys.rotate(nodes[1])
    world.run(60.0)
    assert len({transport.keyring(node).key_ids for node in nodes}) == 1
    restart_each(world, nodes, 5.0)
    assert world.run_until(lambda: all_alive(nodes), 60.0) is not None


# --- who stops a rotation -----------------------------------------------------------------------------


def test_insider_cannot_stop_a_rotation_by_retiring_the_new_key() -> None:
    """No other member can retire a rotation's key before it is active."""
    world, transport, nodes = settled(6)
    mallory, old = nodes[5], transport.keyring(nodes[0]).primary
    transport.keys.rotate(nodes[0])
    tries = 0
    while not transport.keys.rotations:
        world.run(0.02)
        shown = transport.guard_of(mallory).cipher.shown_key(nodes[0].id)
        if shown and shown != old:
            tries += 1
            word = own_signer(world, mallory).change_keys(KeyStep.RETIRE, 1, shown)
            for node in nodes[:5]:
                transport.inject(mallory, node, Packet((), (Claim(word),)))
    world.run(5.0)
    assert tries
    assert {transport.keyring(node).key_ids for node in nodes[:5]} == {(new_key(transport),)}


# --- what is remembered -------------------------------------------------------------------------------


def test_rejected_strangers_leave_no_state() -> None:
    """An endless series of identities presents the same view but a different license."""
    world, _, nodes = sealed_cluster(3)
    context = nodes[0].engine.context
    for number in range(300):
        signer = made_up_signer(world, nodes[2], number)
        record = signer.record(signer.incarnation, has_left=True)
        world.transport.inject(signer.node, nodes[0], Packet((KeysShown((), context.membership.hash.hint),)), record)
        world.run(0.01)
    assert len(context.times) <= len(context.membership)


def test_activation_at_the_maximum_version_cannot_stop_a_rotation() -> None:
    """A key that an insider activated with the maximum version and the largest ID is retired first."""
    world, transport, nodes = settled(4)
    mallory = nodes[3]
    while derive_key_id(key := world.rng.randbytes(CLUSTER_KEY_SIZE))[:1] != b"\xff":
        pass
    sign = own_signer(world, mallory).change_keys
    words = (sign(KeyStep.ADD, world.unix_ms(mallory), key), sign(KeyStep.USE, KEY_VERSION_MAX, derive_key_id(key)))
    for word in words:
        for node in nodes[:3]:
            transport.inject(mallory, node, Packet((), (Claim(word),)), None)
        world.run(0.5)
    assert transport.keyring(nodes[0]).primary == derive_key_id(key)
    transport.keys.rotate(nodes[0])
    world.run(60.0)
    assert {transport.keyring(node).primary for node in nodes[:3]} == {new_key(transport)}


def test_partitioned_member_does_not_pass_the_new_key_to_a_newcomer() -> None:
    """The revoked attacker joins the isolated side under a new ID, and gets no key when the partition heals."""
    world, transport, nodes = settled(6)
    away, mallory, honest = nodes[3:5], nodes[5], nodes[:3]
    world.network.cut(away, honest)
    world.run(10.0)
    world.revoke(nodes[0], mallory.id)
    transport.keys.rotate(nodes[0])
    thief = world.add("thief")
    world.network.cut([thief], honest)
    world.join(thief, away[0])
    world.run(110.0)
    world.network.mend(away, honest)
    for step in range(40):
        dial_sync(world, thief, away[step % 2].id)
        world.run(1.0)
    assert {transport.keyring(node).primary for node in away} == {new_key(transport)}
    assert new_key(transport) not in transport.keyring(thief).key_ids


@pytest.mark.parametrize("rotates", [False, True])
def test_members_with_different_keys_reconnect_after_restarts(rotates: bool) -> None:
    """An insider gives each member a different key, but every disk also keeps the previous one."""
    world, transport, nodes = settled(5)
    mallory, honest = nodes[4], nodes[:4]
    old, signer = transport.keyring(nodes[0]).primary, own_signer(world, mallory)
    for node in honest:
        key = world.rng.randbytes(CLUSTER_KEY_SIZE)
        for step, version, about in (
            (KeyStep.ADD, world.unix_ms(mallory), key),
            (KeyStep.USE, world.unix_ms(mallory) + 1_000, derive_key_id(key)),
            (KeyStep.RETIRE, 1, old),
        ):
            transport.inject(
                mallory,
                node,
                Packet(
                    (), (Claim(signer.change_keys(step, version, about, rotates=rotates and step is KeyStep.RETIRE)),)
                ),
                None,
            )
    world.run(60.0)
    world.crash(mallory)
    restart_each(world, honest, 10.0)
    assert world.run_until(lambda: all_alive(honest), 300.0) is not None


@pytest.mark.parametrize("is_accused", [False, True])
def test_absent_member_returns_after_the_rotating_node_is_gone(is_accused: bool) -> None:
    """The others pass it the new key, even if the rotating node was accused a moment before."""
    world, transport, nodes = settled(5)
    rotating, away = nodes[0], nodes[4]
    world.crash(away)
    world.run(30.0)
    if is_accused:
        world.network.cut([rotating], nodes[1:])
        world.run(4.0)
        world.network.heal()
    world.run(20.0)
    transport.keys.rotate(rotating)
    world.run(60.0)
    world.crash(rotating)
    world.run(30.0)
    world.restart(away)
    assert world.run_until(lambda: all_alive(nodes[1:]), 300.0) is not None
    assert new_key(transport) in transport.keyring(away).key_ids


def test_revoked_member_cannot_plant_a_key_through_an_absent_member() -> None:
    """It gives a member that missed the revocation and rotation a key that appears to be newer."""
    world, transport, nodes = settled(5)
    *honest, away, thief = nodes
    world.crash(away)
    world.run(20.0)
    world.network.cut([thief], honest)
    world.revoke(honest[0], thief.id)
    transport.keys.rotate(honest[0])
    world.run(60.0)
    world.restart(away)
    key, sign, later = world.rng.randbytes(CLUSTER_KEY_SIZE), own_signer(world, thief).change_keys, world.unix_ms(thief)
    words = (sign(KeyStep.ADD, later, key), sign(KeyStep.USE, later + 60_000, derive_key_id(key)))
    transport.inject(thief, away, Packet((), tuple(map(Claim, words))), thief.engine.local.record)
    world.run(0.002)
    assert derive_key_id(key) in transport.keyring(away).key_ids
    world.run(300.0)
    assert {transport.keyring(node).key_ids for node in (*honest, away)} == {(new_key(transport),)}
