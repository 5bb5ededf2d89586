"""Handshakes between honest sides: channels, refusals and their reasons, and key rotations."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.security import hello as hello_module
from shoal.protocol.security.channel import FrameType
from shoal.protocol.security.handshake import Initiator, Responder
from shoal.protocol.security.handshake_failure import HandshakeRefused, SelfConnection, WrongPeer
from shoal.protocol.security.handshake_state import HandshakeState
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.framing import encode_frame
from shoal.protocol.wire.statement import Process
from tests.protocol.security.sample import (
    NOW_MS,
    add_key,
    make_identity,
    make_initiator,
    make_keyring,
    make_responder,
    own_hello,
    retire_key,
    seeded_entropy,
    use_key,
)


def prove(initiator: Initiator, responder: Responder) -> None:
    """Run a handshake until both sides can decide."""
    responder.receive(initiator.receive(responder.receive(initiator.start())))


def establish(initiator: Initiator, responder: Responder) -> None:
    """Run a handshake until both sides have a channel."""
    prove(initiator, responder)
    accepted = initiator.accept()
    initiator.receive(responder.receive(accepted) + responder.accept())


def test_handshake_establishes_a_channel_both_ways() -> None:
    """Each side learns the other's identity, name and purpose, and both can send."""
    initiator, responder = make_initiator(), make_responder()
    establish(initiator, responder)
    assert initiator.peer is not None
    assert responder.peer is not None
    assert (initiator.peer.id, initiator.peer.name) == (make_identity("other").id, "other")
    assert (responder.peer.id, responder.peer.name) == (make_identity("one").id, "one")
    assert (responder.peer.purpose, initiator.peer.purpose) == (Purpose.JOIN, None)
    assert initiator.peer.key_id == responder.peer.key_id == make_keyring().primary
    here, there = initiator.channel, responder.channel
    assert here is not None
    assert there is not None
    assert there.receive(here.seal(b"question")) == [b"question"]
    assert here.receive(there.seal(b"answer") + there.close()) == [b"answer"]
    assert here.closed_by_peer


@pytest.mark.slow
@given(st.integers(1, 40), st.booleans())
def test_handshake_works_with_any_chunking(step: int, responder_first: bool) -> None:
    """Pieces of any size, and both orders of the decisions, lead to an established channel."""
    initiator, responder = make_initiator(), make_responder()

    def carry(data: bytes, receiver: Initiator | Responder) -> bytes:
        return b"".join(receiver.receive(data[at : at + step]) for at in range(0, len(data), step))

    carry(carry(carry(initiator.start(), responder), initiator), responder)
    if responder_first:
        carry(responder.accept(), initiator)
        carry(initiator.accept(), responder)
    else:
        carry(initiator.accept(), responder)
        carry(responder.accept(), initiator)
    assert initiator.state is responder.state is HandshakeState.ESTABLISHED


def test_handshake_hands_leftovers_to_the_channel() -> None:
    """Bytes that arrive behind the last frame of the handshake, whole or in part, are read by the channel."""
    initiator, responder = make_initiator(), make_responder()
    prove(initiator, responder)
    responder.receive(initiator.accept())
    accepted = responder.accept()
    assert responder.channel is not None
    data = responder.channel.seal(bytes(5_000)) + responder.channel.seal(b"second")
    initiator.receive(accepted + data[:-3])
    assert initiator.channel is not None
    assert initiator.channel.receive(b"") == [bytes(5_000)]
    assert initiator.channel.receive(data[-3:]) == [b"second"]
    with pytest.raises(InvalidRequest):
        initiator.receive(b"more")


def test_truncated_handshake_is_neither_established_nor_failed() -> None:
    initiator, responder = make_initiator(), make_responder()
    hello = initiator.start()
    assert responder.receive(hello[:-1]) == b""
    assert responder.state is HandshakeState.HELLO_AWAITED
    assert responder.peer is None


@pytest.mark.parametrize("reason", list(Refusal))
@pytest.mark.parametrize("by_initiator", [True, False])
def test_handshake_carries_each_reason(reason: Refusal, by_initiator: bool) -> None:
    initiator, responder = make_initiator(), make_responder()
    prove(initiator, responder)
    one, other = (initiator, responder) if by_initiator else (responder, initiator)
    with pytest.raises(HandshakeRefused, match=reason.sentence[:20]) as refused:
        other.receive(one.refuse(reason))
    assert (refused.value.reason, refused.value.by_peer) == (reason, True)
    assert one.state is other.state is HandshakeState.FAILED


def test_handshake_names_a_reason_of_a_later_version() -> None:
    """A refusal for an unknown reason ends the handshake with that word; anything else in its place is malformed."""
    for text, error, sentence in (
        (b"too_young", HandshakeRefused, "unknown to this version: too_young"),
        (b"\x1b[2J", MalformedMessage, "no valid reason"),
        (b"", MalformedMessage, "no valid reason"),
    ):
        initiator, responder = make_initiator(), make_responder()
        prove(initiator, responder)
        with pytest.raises(error, match=sentence):
            initiator.receive(responder._seal(FrameType.REFUSE, text))


def test_handshake_ignores_extra_hello_fields(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hello_module, "pack", lambda fields: pack((*fields, "later", 5)))
    initiator, responder = make_initiator(), make_responder()
    establish(initiator, responder)
    assert initiator.state is responder.state is HandshakeState.ESTABLISHED


def refusal_of_responder(responder: Responder, initiator: Initiator) -> tuple[Refusal, Refusal]:
    """Refuse an initiator's hello; return the reasons at the responder and at the initiator."""
    with pytest.raises(HandshakeRefused) as refused:
        responder.receive(initiator.start())
    assert not refused.value.by_peer
    with pytest.raises(HandshakeRefused) as at_peer:
        initiator.receive(refused.value.reply)
    return refused.value.reason, at_peer.value.reason


def test_handshake_refuses_an_unknown_key() -> None:
    initiator = make_initiator(keyring=make_keyring("elsewhere"))
    responder = make_responder()
    assert refusal_of_responder(responder, initiator) == (Refusal.UNKNOWN_KEY, Refusal.UNKNOWN_KEY)


def test_handshake_responder_reveals_nothing_to_strangers() -> None:
    """A refusal of a stranger reveals nothing about the responder: it has the same bytes from every member."""
    replies = set()
    for seed in ("other", "third"):
        with pytest.raises(HandshakeRefused) as refused:
            make_responder(seed).receive(make_initiator(keyring=make_keyring("elsewhere")).start())
        replies.add(refused.value.reply)
    assert replies == {encode_frame(b"SHOAL\x03unknown_key")}


@pytest.mark.parametrize(
    ("versions", "at_responder", "at_initiator"),
    [
        ((2, 3), "the peer supports protocol versions 2 to 3, but this node supports version 1: upgrade this node",
         "the peer supports protocol version 1, but this node supports versions 2 to 3: upgrade the peer"),
        ((4, 4), "the peer supports protocol version 4, but this node supports version 1: upgrade this node",
         "the peer supports protocol version 1, but this node supports version 4: upgrade the peer"),
    ],
)  # fmt: skip
def test_handshake_without_a_common_version_names_both_ranges(
    versions: tuple[int, int], at_responder: str, at_initiator: str
) -> None:
    """Both sides name both ranges of versions, and which of the two is to be upgraded."""
    hello = own_hello("one", Purpose.SYNC, versions)
    initiator = Initiator(make_identity("one"), make_keyring(), hello, seeded_entropy("one"))
    with pytest.raises(HandshakeRefused) as refused:
        make_responder().receive(initiator.start())
    with pytest.raises(HandshakeRefused) as at_peer:
        initiator.receive(refused.value.reply)
    assert (refused.value.reason, at_peer.value.reason) == (Refusal.VERSION, Refusal.VERSION)
    assert (str(refused.value), str(at_peer.value)) == (at_responder, at_initiator)


def test_handshake_chooses_the_highest_common_version() -> None:
    initiator = Initiator(
        make_identity("one"), make_keyring(), own_hello("one", Purpose.SYNC, (1, 5)), seeded_entropy("one")
    )
    responder = Responder(
        make_identity("other"), make_keyring(), own_hello("other", versions=(2, 4)), seeded_entropy("other")
    )
    prove(initiator, responder)
    assert initiator.peer is not None
    assert responder.peer is not None
    assert initiator.peer.version == responder.peer.version == 4


def test_handshake_detects_another_cluster_with_the_same_key() -> None:
    keyring = make_keyring()
    key = keyring.key_for(keyring.primary)
    assert key is not None
    elsewhere = Keyring.from_keys(make_keyring("elsewhere").cluster_id, [(NOW_MS, key)], 0, NOW_MS)
    reasons = refusal_of_responder(make_responder(), make_initiator(keyring=elsewhere))
    assert reasons == (Refusal.CLUSTER_MISMATCH, Refusal.CLUSTER_MISMATCH)


def test_handshake_with_oneself_is_detected() -> None:
    """A node that dials itself, or gets its own hello back, raises SelfConnection on both ends."""
    initiator, responder = make_initiator("one"), make_responder("one")
    with pytest.raises(SelfConnection) as echo:
        responder.receive(initiator.start())
    with pytest.raises(SelfConnection):
        initiator.receive(echo.value.reply)
    mirrored = make_initiator("one")
    with pytest.raises(SelfConnection):
        mirrored.receive(mirrored.start())
    assert mirrored.state is HandshakeState.FAILED


def test_copied_identity_is_not_mistaken_for_a_self_connection() -> None:
    """A process with a copied data directory that dials the original is refused with ID_IN_USE."""
    hello = replace(own_hello("one"), process=Process(NOW_MS + 1, 2))
    initiator = make_initiator("one")
    responder = Responder(make_identity("one"), make_keyring(), hello, seeded_entropy("twin"))
    assert refusal_of_responder(responder, initiator) == (Refusal.ID_IN_USE, Refusal.ID_IN_USE)


def test_handshake_with_an_unexpected_peer_fails() -> None:
    """A responder with another id than expected raises WrongPeer, with the id that was found."""
    initiator = make_initiator(expected_id=make_identity("third").id)
    responder = make_responder()
    with pytest.raises(WrongPeer, match="other") as error:
        initiator.receive(responder.receive(initiator.start()))
    assert error.value.found.id == make_identity("other").id
    expecting = make_initiator(expected_id=make_identity("other").id)
    establish(expecting, make_responder())


@pytest.mark.parametrize("away_dials", [True, False])
def test_handshake_with_a_member_that_missed_a_rotation(away_dials: bool) -> None:
    """A member that was away during a rotation connects while one key is common, in either direction.

    After the old key is retired it is refused with UNKNOWN_KEY.
    """
    keyring = make_keyring()
    away = keyring.copy()
    old = keyring.primary
    use_key(keyring, add_key(keyring, b"n" * 32, NOW_MS), NOW_MS)
    dialling, dialled = (away, keyring) if away_dials else (keyring, away)
    initiator, responder = make_initiator(keyring=dialling), make_responder(keyring=dialled)
    establish(initiator, responder)
    assert initiator.peer is not None
    assert initiator.peer.key_id == old
    retire_key(keyring, old, NOW_MS)
    reasons = refusal_of_responder(make_responder(keyring=dialled), make_initiator(keyring=dialling))
    assert reasons == (Refusal.UNKNOWN_KEY, Refusal.UNKNOWN_KEY)


def test_handshake_uses_the_best_common_key() -> None:
    """In the middle of a rotation both sides choose the key in use."""
    keyring = make_keyring()
    new = add_key(keyring, b"n" * 32, NOW_MS)
    use_key(keyring, new, NOW_MS)
    initiator, responder = make_initiator(keyring=keyring), make_responder(keyring=keyring)
    prove(initiator, responder)
    assert responder.peer is not None
    assert responder.peer.key_id == new


def test_handshake_initiator_needs_a_purpose() -> None:
    with pytest.raises(InvalidRequest):
        Initiator(make_identity("one"), make_keyring(), own_hello("one"), seeded_entropy("one"))
