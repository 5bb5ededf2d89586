"""An attacker can neither stop a key rotation nor obtain the new key once revoked. All messages are encrypted."""

from collections.abc import Iterable

import pytest

from shoal.protocol.refusal import Refusal
from shoal.protocol.rekey.rotation import RotationDone
from shoal.protocol.swim.keys.sharing import CLOSED_S, KeySharing
from shoal.protocol.wire.key_change import CLUSTER_KEY_SIZE, KeyStep
from shoal.protocol.wire.message import Claim, Packet
from shoal.simulations.attackers.signer import Signer, made_up_signer
from shoal.simulations.world import Node, World
from shoal.simulations.world.sealed_transport import SealedTransport
from tests.simulations.playbook import all_alive
from tests.simulations.world.sealed_cluster import sealed_cluster
from tests.support.effort import long_cases

SETTLED_S = 70.0
"""By this time all members have known each other for a minute."""


def rotated(transport: SealedTransport) -> bytes:
    """Return the key that the only rotation activated."""
    (done,) = transport.keys.rotations
    assert isinstance(done, RotationDone), done
    return done.key_id


# --- who fills the ring -------------------------------------------------------------------------------


def send_keys(world: World, signers: Iterable[Signer], targets: Iterable[Node]) -> None:
    """Have each identity introduce itself to each member, with a different key."""
    for signer in signers:
        key = signer.change_keys(KeyStep.ADD, world.unix_ms(signer.node), world.rng.randbytes(CLUSTER_KEY_SIZE))
        for target in targets:
            record = signer.record(signer.incarnation)
            world.transport.inject(signer.node, target, Packet((), (Claim(key),)), record)


@pytest.mark.long
def test_rotation_succeeds_while_fake_members_fill_the_keyring() -> None:
    """Forty long-established identities keep adding a key each."""
    world, transport, nodes = sealed_cluster()
    world.run(SETTLED_S)
    mallory = nodes[4]
    honest = nodes[:4]
    signers = [made_up_signer(world, mallory, serial) for serial in range(40)]
    send_keys(world, signers, honest)
    world.run(1.0)
    assert all(len(transport.keyring(node).key_ids) == 1 for node in honest), "strangers cannot add keys"
    for _ in range(20):
        world.run(5.0)
        for signer in signers:  # they answer no probes, so they must refute
            signer.incarnation += 1
        send_keys(world, signers, honest)
    assert all(len(transport.keyring(node).key_ids) == 8 for node in honest), "the attack must take effect"
    old = transport.keyring(nodes[0]).primary
    transport.keys.rotate(nodes[0])
    for _ in range(150):
        if transport.keys.rotations:
            break
        send_keys(world, signers[::8], honest)
        world.run(0.4)
    new = rotated(transport)
    assert {transport.keyring(node).primary for node in honest} == {new}
    assert not any(old in transport.keyring(node).key_ids for node in honest)


# --- who gets the new key -----------------------------------------------------------------------------


def begin_theft(seed: int) -> tuple[World, SealedTransport, list[Node], Node]:
    """Revoke a member and rotate the key. The attacker immediately starts a new identity with the old key."""
    world, transport, nodes = sealed_cluster(6, seed)
    world.run(SETTLED_S)
    world.crash(nodes[3])
    world.run(20.0)
    mallory = nodes[5]
    world.revoke(nodes[0], mallory.id)
    transport.keys.rotate(nodes[0])
    thief = world.add("thief")
    assert transport.keyring(thief).primary == transport.keyring(mallory).primary
    return world, transport, nodes, thief


def go_on_stealing(world: World, nodes: list[Node], thief: Node, duration_s: float) -> None:
    """Have the new identity and the revoked one join through each member again and again, while one returns."""
    came_back = False
    for step in range(int(duration_s / 0.2)):
        for node in nodes[:5]:
            world.join(thief, node)
            world.join(nodes[5], node)
        world.run(0.2)
        if step == 3 and not came_back:
            came_back = True
            world.restart(nodes[3])


@pytest.mark.slow
@pytest.mark.parametrize("seed", [1, *long_cases(2, 3, 4, 5)])
def test_revoked_member_does_not_get_the_new_key(seed: int) -> None:
    """It fails under both its old and a new identity, even though a member returns during the attack."""
    world, transport, nodes, thief = begin_theft(seed)
    go_on_stealing(world, nodes, thief, 20.0)
    new = rotated(transport)
    assert transport.key_holders()[new] == (0, 1, 2, 3, 4)
    assert world.run_until(lambda: all_alive(nodes[:5]), 60.0) is not None
    assert transport.key_holders()[new] == (0, 1, 2, 3, 4)


@pytest.mark.long
def test_key_theft_succeeds_if_members_send_the_key_to_everyone(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disabling the defense shows that the attack is real."""
    monkeypatch.setattr(KeySharing, "may_have", lambda self, peer, change: True)
    monkeypatch.setattr(KeySharing, "is_closed", lambda self, now: False)
    world, transport, nodes, thief = begin_theft(1)
    go_on_stealing(world, nodes, thief, 20.0)
    assert thief.index in transport.key_holders()[rotated(transport)]


@pytest.mark.slow
def test_newcomer_waits_while_the_key_is_rotated() -> None:
    """An attacker cannot lock the newcomer out by starting one rotation after another."""
    world, transport, nodes = sealed_cluster()
    world.run(SETTLED_S)
    keys = nodes[1].engine.keys
    keys.begin_rotation(nodes[1].now(world.now))
    newcomer = world.add("newcomer")
    world.join(newcomer, nodes[1])
    world.run(CLOSED_S - 1)
    assert [join.refusal for join in newcomer.joins][-1:] == [Refusal.BUSY]
    keys.begin_rotation(nodes[1].now(world.now))
    world.run(2.0)
    keys.begin_rotation(nodes[1].now(world.now))
    world.join(newcomer, nodes[1])
    world.run(2.0)
    assert [join.refusal for join in newcomer.joins][-1:] == [None]
    assert transport.key_holders() == {transport.keyring(nodes[0]).primary: (0, 1, 2, 3, 4, newcomer.index)}
