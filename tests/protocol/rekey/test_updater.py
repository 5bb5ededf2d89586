"""Changes of the cluster's keys at one node: who may make them, how many, and which are refused."""

from pathlib import Path

import pytest

from shoal import Config, open_node
from shoal.node.node import Node
from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.updater import CHANGES_BURST
from shoal.protocol.security.identity import Identity, StatementSigner
from shoal.protocol.swim.effects import Contact, KeyChangeReceived
from shoal.protocol.wire.key_change import KeyChange, KeyStep, derive_key_id, encode_key_change
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.statement import decode_statement
from tests.node.node_harness import START_MS, NodeHarness
from tests.protocol.security.sample import make_identity, make_record, sign_change


def change_of(node: Node, identity: Identity, step: KeyStep, key: bytes, version: int = START_MS) -> KeyChangeReceived:
    """Return a change signed by an identity for a node's cluster."""
    body = encode_key_change(identity.id, identity.public_key, step, version, key, rotates=False)
    change = decode_statement(StatementSigner(identity, node.driver.keyring.cluster_id).sign(body) + body)
    assert isinstance(change, KeyChange)
    return KeyChangeReceived(identity.id, change)


async def test_key_changes_are_rate_limited_per_member(tmp_path: Path) -> None:
    """From one member 16 changes are merged at once, and then one a second, as each costs an fsync and gossip."""
    async with open_node(Config.local(name="a", bind="127.0.0.1:0", data_dir=tmp_path / "a")) as node:
        driver, mallory = node.driver, make_identity("mallory")
        record = make_record(mallory, driver.keyring.cluster_id, "mallory")
        driver.perform(driver.engine.handle_packet(driver.now, mallory.id, Packet((), (Claim(record),))))
        driver.engine.own_member.first_seen = driver.now  # both have been there for as long
        before = driver.keyring.generation
        add = change_of(node, mallory, KeyStep.ADD, bytes(32))
        driver.perform([add])
        for serial in range(100):
            for key_id in (add.change.key_id, driver.keyring.key_ids[-1]):
                driver.perform([change_of(node, mallory, KeyStep.USE, key_id, 2 * START_MS + serial)])
        assert 1 < driver.keyring.generation - before <= CHANGES_BURST + 1


async def test_changes_of_non_members_are_ignored(tmp_path: Path) -> None:
    """Changes by a non-member, a revoked member, or one that has just joined are ignored."""
    a, b = NodeHarness("a", 1), NodeHarness("b", 2)
    stranger = sign_change(a.keyring, KeyStep.ADD, bytes(32), START_MS, "stranger")
    assert a.driver.keys.receive(1.0, KeyChangeReceived(stranger.issuer, stranger)) is None
    a.meet(b)
    member, id, keys = a.engine.membership.get(b.identity.id), b.identity.id, a.engine.keys
    assert member is not None
    began = a.engine.own_member.first_seen
    for first_seen, counts in ((began + 100.0, False), (began + 30.0, True)):
        member.first_seen = first_seen
        assert keys.accepts(began + 120.0, id, id) is counts
    assert keys.accepts(began + 35.0, id, id), "a new node knows nobody for long"
    keys.restore([Contact.of(make_record(make_identity("old"), a.keyring.cluster_id))])
    assert not keys.accepts(began + 35.0, id, id)
    assert keys.accepts(began + 35.0, id, make_identity("old").id)
    raw = a.engine.sign_revocation(b.identity.id, START_MS, revoked=True)
    revocation = a.verifier.open_statement(raw)
    assert revocation is not None
    a.engine.handle_packet(a.driver.now, a.identity.id, Packet((), (Claim(revocation),)))
    assert not keys.accepts(began + 120.0, id, id)


async def test_revoked_members_keys_are_retired_if_replaceable() -> None:
    """The revoked member knows the keys that it added, but the only key that was ever in use must stay."""
    a, b = NodeHarness("a", 1), NodeHarness("b", 2)
    mallory = b.identity.id
    for number in (1, 2):
        key = number.to_bytes(32, "big")
        body = b.engine.local.sign_key_change(KeyStep.ADD, START_MS + number, key, rotates=False)
        change = decode_statement(body)
        assert isinstance(change, KeyChange)
        assert a.driver.keys.apply(0.0, change) is not None
    used, unused = a.keyring.key_ids[1:]
    use = a.driver.keys.sign(KeyStep.USE, used, START_MS)
    assert use is not None
    a.driver.keys.apply(0.0, use)
    retire = a.driver.keys.sign(KeyStep.RETIRE, a.keyring.key_ids[-1], START_MS)
    assert retire is not None
    a.driver.keys.apply(0.0, retire)
    assert a.driver.keys.drop_keys_of(0.0, mallory)
    assert unused not in a.keyring.key_ids
    assert a.keyring.primary == used
    assert not a.driver.keys.drop_keys_of(0.0, mallory)


async def test_key_sent_under_an_ended_key_is_ignored() -> None:
    """A member that missed a rotation still gets through with the old key, and adds no key with it."""
    a = NodeHarness("a", 1)
    b = NodeHarness("b", 2, a.keyring)
    a.meet(b)
    b.meet(a)
    for member in a.engine.membership:
        member.first_seen -= 1_000.0
    new = bytes(range(32))
    for step, key in ((KeyStep.ADD, new), (KeyStep.USE, derive_key_id(new))):
        change = a.driver.keys.sign(step, key, 2 * START_MS, rotates=True)
        assert change is not None
        a.driver.keys.apply(a.driver.now, change)
    stale = b.driver.keys.sign(KeyStep.ADD, bytes(32), START_MS)
    assert stale is not None
    payload = encode_packet(Packet((), (Claim(stale),)))
    a.driver.handle_datagram(
        b.driver.cipher.seal(a.identity.id, a.identity.public_key, payload, b.engine.local.record.raw)
    )
    assert not any(a.driver.drops.values())
    assert a.keyring.key_ids == (derive_key_id(new),)


async def test_change_without_effect_is_refused() -> None:
    """A ninth key, a use that another one precedes, and the retirement of the only key are refused."""
    a = NodeHarness("a", 1)
    for number in range(1, 8):
        change = a.driver.keys.sign(KeyStep.ADD, number.to_bytes(32, "big"), START_MS)
        assert change is not None
        a.driver.keys.apply(0.0, change)
    ninth = a.driver.keys.sign(KeyStep.ADD, bytes(32), START_MS)
    late = sign_change(a.keyring, KeyStep.USE, a.keyring.key_ids[1], 1)
    only = sign_change(a.keyring, KeyStep.RETIRE, a.keyring.primary, 1)
    before = a.keyring.encode()
    assert ninth is not None
    for change, sentence in ((ninth, r"is full \(8 keys\)"), (late, "cannot be superseded"), (only, "the only key")):
        with pytest.raises(InvalidRequest, match=sentence):
            a.driver.keys.check(0.0, change)
    assert a.keyring.encode() == before
