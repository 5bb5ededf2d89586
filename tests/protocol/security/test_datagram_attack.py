"""Datagrams under attack: by strangers, by replays and forgeries, and by hostile members."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.security import aead
from shoal.protocol.security.datagram import (
    DATAGRAM_SIZE_MAX,
    KIND_INTRODUCTION,
    SEALED_OVERHEAD,
    VERSION_BYTE,
)
from shoal.protocol.security.identity import StatementSigner
from shoal.protocol.security.opened import DropReason, Opened
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.wire.statement import SIGNATURE_SIZE, encode_accusation
from tests.protocol.security.sample import NOW_MS, Node, make_keyring, make_pair, opened, reason


def introduction_by_hand(claimed: Node, receiver: Node, body: bytes) -> bytes:
    """Return an introduction in any member's name, as every holder of the cluster key can write it."""
    key_id = receiver.keyring.primary
    header = bytes((VERSION_BYTE, KIND_INTRODUCTION)) + key_id + claimed.id
    key = receiver.gate._introduction_key(key_id, claimed.id)
    assert key is not None
    nonce = bytes(24)
    return header + nonce + aead.seal(body, header + receiver.id, nonce, key)


def body_of(record_raw: bytes, inner: bytes) -> bytes:
    """Return the plaintext of an introduction."""
    return len(record_raw).to_bytes(2, "big") + len(inner).to_bytes(2, "big") + record_raw + inner


def test_replayed_datagram_or_introduction_is_dropped() -> None:
    one, other = make_pair()
    sealed = one.seal(other)
    one.gate.forget_answer(other.id)
    introduction = one.seal(other)
    for datagram in (sealed, introduction):
        assert opened(other, datagram)
        assert reason(other, datagram) is DropReason.REPLAYED


def test_attack_replay_after_the_senders_restart() -> None:
    """After a datagram of the sender's new start, all those of its former start are dropped, seen or not."""
    one, other = make_pair()
    heard, unheard = one.seal(other), one.seal(other)
    opened(other, heard)
    one.restart(NOW_MS + 1)
    assert opened(other, one.seal(other))
    assert reason(other, heard) is DropReason.REPLAYED
    assert reason(other, unheard) is DropReason.REPLAYED


def test_attack_replay_after_the_receivers_restart_works_once() -> None:
    """A restarted receiver accepts an old datagram once: messages are idempotent, or matched by a random number."""
    one, other = make_pair()
    old = one.seal(other)
    opened(other, old)
    other.restart(NOW_MS + 1)
    assert opened(other, old)
    assert reason(other, old) is DropReason.REPLAYED


def test_datagram_forwarded_to_another_receiver_is_dropped() -> None:
    one, other = make_pair()
    third = Node("third")
    third.learn(one, other)
    assert reason(third, one.seal(other)) is DropReason.NOT_OPENED
    one.gate.forget_answer(other.id)
    assert reason(third, one.seal(other)) is DropReason.NOT_OPENED


def test_attack_reflected_datagram() -> None:
    """A node's own datagram that is sent back is dropped, also with the peer's id written over the sender's."""
    one, other = make_pair()
    sealed = one.seal(other)
    assert reason(one, sealed) is DropReason.OWN_ECHO
    assert reason(one, sealed[:6] + other.id + sealed[22:]) is DropReason.NOT_OPENED


def test_datagram_with_a_forged_sender_is_dropped() -> None:
    one, other = make_pair()
    mallory = Node("mallory")
    mallory.learn(one, other)
    sealed = mallory.seal(other)
    mallory.gate.forget_answer(other.id)
    for datagram in (sealed, mallory.seal(other)):
        assert reason(other, datagram[:6] + one.id + datagram[22:]) is DropReason.NOT_OPENED


def test_attack_introduction_with_another_members_record() -> None:
    """An introduction with another member's valid record is dropped, and that member's datagrams still open."""
    one, other = make_pair()
    mallory = Node("mallory")
    inner = bytes(36)
    forged = introduction_by_hand(one, other, body_of(one.record.raw, inner))
    assert reason(other, forged) is DropReason.NOT_OPENED
    forged = introduction_by_hand(one, other, body_of(mallory.record.raw, inner))
    assert reason(other, forged) is DropReason.MALFORMED
    assert opened(other, one.seal(other))


def test_attack_introduction_with_a_bad_signature_mutes_nobody() -> None:
    """An introduction with an invalid signature is dropped, and mutes no member."""
    one, other = make_pair()
    raw = one.record.raw
    spoiled = bytes((raw[0] ^ 1,)) + raw[1:]
    forged = introduction_by_hand(one, other, body_of(spoiled, bytes(36)))
    assert reason(other, forged) is DropReason.BAD_SIGNATURE
    assert opened(other, one.seal(other))


def test_attack_recorded_introduction_with_another_record_mutes_nobody() -> None:
    """An insider decrypts a member's introduction, and forwards its genuine inner layer with a forged record."""
    one, other = make_pair()
    genuine = one.record
    one.gate.forget_answer(other.id)
    one.record = replace(genuine, raw=bytes(64) + genuine.raw[64:])
    assert reason(other, one.seal(other)) is DropReason.BAD_SIGNATURE
    one.record = genuine
    assert opened(other, one.seal(other))


def test_introduction_with_an_accusation_as_its_record_is_dropped() -> None:
    one, other = make_pair()
    body = encode_accusation(one.id, other.id, 1)
    raw = StatementSigner(one.identity, one.keyring.cluster_id).sign(body) + body
    assert len(raw) > SIGNATURE_SIZE
    forged = introduction_by_hand(one, other, body_of(raw, bytes(36)))
    assert reason(other, forged) is DropReason.MALFORMED


@pytest.mark.parametrize(
    "body", [b"", b"\x00", b"\xff\xff\xff\xff", b"\x00\x00\x00\x23" + bytes(35), b"\x00\x01\x00\x24" + bytes(36)]
)
def test_attack_introduction_with_sizes_that_do_not_fit(body: bytes) -> None:
    """An introduction whose sizes exceed its body, or whose payload is too short, is dropped."""
    one, other = make_pair()
    forged = introduction_by_hand(one, other, body)
    # A body too short makes the whole datagram too short.
    assert reason(other, forged) in (DropReason.MALFORMED, DropReason.TOO_SHORT)


def test_datagram_with_a_wrong_key_or_cluster_is_dropped() -> None:
    receiver = Node("receiver")
    stranger = Node("stranger", make_keyring("elsewhere"))
    assert reason(receiver, stranger.seal(receiver)) is DropReason.UNKNOWN_KEY
    key = receiver.keyring.key_for(receiver.keyring.primary)
    assert key is not None
    elsewhere = Keyring.from_keys(stranger.keyring.cluster_id, [(NOW_MS, key)], 0, NOW_MS)
    neighbour = Node("neighbour", elsewhere)
    introduction = neighbour.seal(receiver)
    assert reason(receiver, introduction) is DropReason.NOT_OPENED
    receiver.learn(neighbour)
    neighbour.gate._session(receiver.id, receiver.identity.public_key).answered = True
    assert reason(receiver, neighbour.seal(receiver)) is DropReason.NOT_OPENED


def test_attack_sizes_versions_and_kinds() -> None:
    """Datagrams of an invalid size, version or kind are dropped before any key is used."""
    one, other = make_pair()
    sealed = one.seal(other)
    assert reason(other, b"") is DropReason.TOO_SHORT
    assert reason(other, sealed[: SEALED_OVERHEAD - 1]) is DropReason.TOO_SHORT
    assert reason(other, sealed + bytes(DATAGRAM_SIZE_MAX)) is DropReason.TOO_LONG
    assert reason(other, b"\xd2" + sealed[1:]) is DropReason.VERSION
    assert reason(other, sealed[:1] + b"\x03" + sealed[2:]) is DropReason.MALFORMED


def test_invalid_stored_public_key_drops_the_datagram() -> None:
    one, other = make_pair()
    other.gate.forget_peer(one.id)
    other.keys[one.id] = bytes(32)
    assert reason(other, one.seal(other)) is DropReason.MALFORMED


@pytest.mark.slow
@given(st.binary(max_size=1_500))
def test_arbitrary_bytes_are_dropped(data: bytes) -> None:
    _, other = make_pair()
    assert isinstance(other.gate.open(0.0, data), DropReason)
    assert isinstance(other.gate.open(0.0, b"\xd1\x01" + data), DropReason)
    assert isinstance(other.gate.open(0.0, b"\xd1\x02" + other.keyring.primary + data), DropReason)


@given(st.binary(max_size=1_500), st.booleans())
def test_arbitrary_envelopes_are_dropped(data: bytes, is_splice: bool) -> None:
    """The second envelope names a known sender and key, so that it gets as far as the tag."""
    one, gateway = make_pair()
    up_to_nonce = one.gate.wrap(gateway.id, gateway.identity.public_key, one.id, None)[:-24]
    for envelope in (data, up_to_nonce + data):
        assert isinstance(gateway.gate.unwrap(0.0, envelope, is_splice=is_splice), DropReason)


@given(st.integers(0, 10_000), st.booleans())
def test_attack_mutated_envelopes(bit: int, is_splice: bool) -> None:
    """An envelope with one changed bit is dropped, and the original still opens afterwards, once."""
    one, gateway = make_pair()
    target = Node("target")
    envelope = one.gate.wrap(
        gateway.id, gateway.identity.public_key, target.id, None if is_splice else one.seal(target)
    )
    mutated = (int.from_bytes(envelope) ^ 1 << bit % (len(envelope) * 8)).to_bytes(len(envelope))
    assert isinstance(gateway.gate.unwrap(0.0, mutated, is_splice=is_splice), DropReason)
    assert gateway.gate.unwrap(0.0, envelope, is_splice=not is_splice) is DropReason.MALFORMED
    assert gateway.gate.unwrap(0.0, envelope, is_splice=is_splice).target == target.id
    assert gateway.gate.unwrap(0.0, envelope, is_splice=is_splice) is DropReason.REPLAYED


@pytest.mark.slow
@given(st.binary(max_size=700))
def test_attack_arbitrary_bodies_of_introductions(body: bytes) -> None:
    """An introduction with any body, as a holder of the cluster key can write it, is dropped without an error."""
    one, other = make_pair()
    assert isinstance(other.gate.open(0.0, introduction_by_hand(one, other, body)), DropReason)


@pytest.mark.slow
@given(st.integers(0, 10_000), st.booleans())
def test_attack_mutated_datagrams(bit: int, introduces: bool) -> None:
    """A datagram with one changed bit is dropped, and the original still opens afterwards."""
    one, other = make_pair()
    if introduces:
        one.gate.forget_answer(other.id)
    datagram = one.seal(other)
    mutated = int.from_bytes(datagram, "big") ^ 1 << bit % (len(datagram) * 8)
    assert isinstance(other.gate.open(0.0, mutated.to_bytes(len(datagram), "big")), DropReason)
    assert isinstance(other.gate.open(0.0, datagram), Opened)
