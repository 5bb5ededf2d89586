"""The verifier: valid statements are verified once, and forged ones are refused."""

from contextlib import suppress

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import BadSignature, MalformedMessage
from shoal.protocol.security.identity import Identity, derive_member_id
from shoal.protocol.security.verifier import REVOCATION_AHEAD_MAX_MS, Verifier
from shoal.protocol.ulid import ClusterId, MemberId
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.message import Claim, SyncClaims
from shoal.protocol.wire.statement import (
    SIGNATURE_SIZE,
    Accusation,
    Record,
    Revocation,
    decode_statement,
    encode_accusation,
    encode_eviction,
    encode_revocation,
)
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from tests.protocol.security.sample import NOW_MS, make_identity, make_record
from tests.protocol.security.verifier_sample import CLUSTER, ONE, OPERATOR, OTHER, make_verifier, signed

RECORD = make_record(ONE, CLUSTER)


def test_verifier_opens_a_record_of_a_stranger() -> None:
    """A record is verified by its own key, without one held before."""
    verifier = make_verifier()
    assert verifier.open_statement(RECORD.raw) == RECORD
    assert (verifier.verified_count, verifier.recalled_count) == (1, 0)


def test_repeated_statement_is_returned_from_the_cache() -> None:
    verifier = make_verifier()
    first = verifier.open_statement(RECORD.raw)
    assert verifier.open_statement(bytes(bytearray(RECORD.raw))) is first
    assert (verifier.verified_count, verifier.recalled_count) == (1, 1)


def test_verifier_remembers_own_statements() -> None:
    """A node's own statement is not verified when it returns."""
    verifier = make_verifier()
    verifier.remember(RECORD)
    assert verifier.open_statement(RECORD.raw) is RECORD
    assert verifier.verified_count == 0


def test_verifier_cache_evicts_the_least_recently_used() -> None:
    verifier = make_verifier(remembered_max=2)
    records = [make_record(ONE, CLUSTER, name) for name in ("a", "b", "c")]
    verifier.open_statement(records[0].raw)
    verifier.open_statement(records[1].raw)
    verifier.recall(records[0].raw)
    verifier.open_statement(records[2].raw)
    assert [verifier.recall(record.raw) is not None for record in records] == [True, False, True]


def test_verifier_needs_the_authors_key() -> None:
    raw = signed(ONE, encode_accusation(ONE.id, OTHER.id, 3))
    assert make_verifier().open_statement(raw) is None
    found = make_verifier(ONE).open_statement(raw)
    assert isinstance(found, Accusation)
    assert found.accuser == ONE.id


@pytest.mark.parametrize("body", [encode_accusation(ONE.id, OTHER.id, 3), encode_eviction(ONE.id, OTHER.id, 3, False)])
def test_verifier_refuses_a_forged_author(body: bytes) -> None:
    with pytest.raises(BadSignature):
        make_verifier(ONE, OTHER).open_statement(signed(OTHER, body))


def test_verifier_refuses_another_clusters_statement() -> None:
    """A statement of another cluster raises BadSignature: the signature covers the cluster id."""
    with pytest.raises(BadSignature):
        make_verifier().open_statement(make_record(ONE, ClusterId(b"d" * 16)).raw)


def test_verifier_refuses_a_kind_swapped_under_a_signature() -> None:
    """The signature of an accusation is not valid for an eviction."""
    raw = signed(ONE, encode_accusation(ONE.id, OTHER.id, 3))
    swapped = raw[:SIGNATURE_SIZE] + encode_eviction(ONE.id, OTHER.id, 3, False)
    with pytest.raises(BadSignature):
        make_verifier(ONE).open_statement(swapped)


def record_of(id: MemberId, public_key: bytes, signer: Identity) -> bytes:
    """Return a record whose id and key need not belong together."""
    host, versions = b"\x7f\x00\x00\x01", (1, 1, 1)
    body = b"\x01" + pack((id, public_key, "n1", host, 7946, 1, False, 0, 1, 0, versions, "0", "", "", ()))
    raw = signed(signer, body)
    assert isinstance(decode_statement(raw), Record)
    return raw


def test_verifier_refuses_an_id_that_does_not_commit() -> None:
    """A record with another member's id and its own key raises MalformedMessage: an id commits to its key."""
    with pytest.raises(MalformedMessage, match="does not match"):
        make_verifier().open_statement(record_of(ONE.id, OTHER.public_key, OTHER))


def test_verifier_rejects_a_different_key_for_a_known_id() -> None:
    with pytest.raises(BadSignature, match="different key"):
        make_verifier(ONE).open_statement(record_of(ONE.id, OTHER.public_key, OTHER))


@pytest.mark.parametrize("key", [bytes(32), b"\x01" + bytes(31), b"\xff" * 32])
def test_verifier_refuses_keys_that_libsodium_refuses(key: bytes) -> None:
    with pytest.raises(MalformedMessage, match="not a valid curve point"):
        make_verifier().open_statement(record_of(derive_member_id(key, 5), key, ONE))


@given(st.binary(max_size=700))
def test_verifier_survives_arbitrary_bytes(raw: bytes) -> None:
    with pytest.raises(MalformedMessage):
        make_verifier(ONE).open_statement(raw)


@given(st.integers(0, len(RECORD.raw) * 8 - 1))
def test_verifier_opens_no_mutated_record(bit: int) -> None:
    size = len(RECORD.raw)
    mutated = (int.from_bytes(RECORD.raw, "big") ^ 1 << bit).to_bytes(size, "big")
    with suppress(MalformedMessage, BadSignature):
        assert make_verifier().open_statement(mutated) is None


# --- revocations --------------------------------------------------------------------------------


def revocation_by(
    signer: Identity, subject: MemberId = OTHER.id, version: int = NOW_MS, *, revoked: bool = True
) -> bytes:
    """Return the raw bytes of a signed revocation."""
    return signed(signer, encode_revocation(signer.id, signer.public_key, subject, version, revoked))


def test_verifier_opens_a_strangers_accusation_beside_its_record() -> None:
    """An accusation opens if its author's record is in the same frame, also behind it.

    One that the author did not sign is left out and blamed on nobody, while the author's key is unknown.
    """
    accusation = encode_accusation(ONE.id, OTHER.id, 1)
    frame = SyncClaims(
        (Claim(decode_statement(signed(ONE, accusation)), 7), Claim(RECORD), Claim(make_record(OTHER, CLUSTER))),
        (),
        (),
        True,
    )
    assert decode_stream_message(encode_stream_message(frame), make_verifier().open_statement) == frame
    verifier = make_verifier()
    verifier.open_statement(RECORD.raw)
    assert verifier.open_statement(signed(OTHER, accusation)) is None


@pytest.mark.parametrize("revoked", [True, False])
def test_verifier_opens_a_revocation_by_a_stranger(revoked: bool) -> None:
    """A revocation has its issuer's key, so it opens although the issuer is not a member."""
    raw = revocation_by(ONE, revoked=revoked)
    found = make_verifier().open_statement(raw)
    assert isinstance(found, Revocation)
    assert (found.issuer, found.subject, found.version, found.revoked) == (ONE.id, OTHER.id, NOW_MS, revoked)


def test_repeated_revocation_is_not_verified_again() -> None:
    verifier = make_verifier()
    raw = revocation_by(ONE)
    assert verifier.open_statement(raw) is verifier.open_statement(raw)
    assert (verifier.verified_count, verifier.recalled_count) == (1, 1)


def test_verifier_with_an_operator_key_accepts_no_other_revocations() -> None:
    """With an operator key, revocations by other members are left out, and their sender is not blamed."""
    verifier = Verifier(CLUSTER, {ONE.id: ONE.public_key}.get, operator_key=OPERATOR.public_key)
    by_operator = revocation_by(OPERATOR)
    assert isinstance(verifier.open_statement(by_operator), Revocation)
    for raw in (revocation_by(ONE), bytes(64) + revocation_by(ONE)[64:]):
        assert verifier.open_statement(raw) is None
        assert verifier.recall(raw) is None


def test_verifier_without_an_operator_key_accepts_every_issuer() -> None:
    verifier = make_verifier(ONE)
    assert isinstance(verifier.open_statement(revocation_by(OPERATOR)), Revocation)
    assert isinstance(verifier.open_statement(revocation_by(ONE)), Revocation)


def test_verifier_with_an_operator_key_accepts_other_statements() -> None:
    verifier = Verifier(CLUSTER, {ONE.id: ONE.public_key}.get, operator_key=OPERATOR.public_key)
    assert verifier.open_statement(RECORD.raw) == RECORD
    assert verifier.open_statement(signed(ONE, encode_accusation(ONE.id, OTHER.id, 3))) is not None


@pytest.mark.parametrize(
    ("ahead_ms", "accepted"),
    [(-NOW_MS, True), (0, True), (REVOCATION_AHEAD_MAX_MS, True), (REVOCATION_AHEAD_MAX_MS + 1, False)],
)
def test_verifier_leaves_out_a_revocation_dated_beyond_a_century(ahead_ms: int, accepted: bool) -> None:
    """A revocation dated more than a century ahead is left out, since none could follow it; old ones are accepted."""
    verifier = Verifier(CLUSTER, lambda id: None, unix_ms=lambda: NOW_MS)
    raw = revocation_by(ONE, version=NOW_MS + ahead_ms)
    assert (verifier.open_statement(raw) is not None) == accepted


def test_verifier_accepts_a_revocation_once_its_date_is_near() -> None:
    clock = [NOW_MS]
    verifier = Verifier(CLUSTER, lambda id: None, unix_ms=lambda: clock[0])
    raw = revocation_by(ONE, version=NOW_MS + REVOCATION_AHEAD_MAX_MS + 5_000)
    assert verifier.open_statement(raw) is None
    clock[0] += 5_000
    assert verifier.open_statement(raw) is not None


def test_verifier_refuses_a_revocation_whose_issuer_does_not_commit() -> None:
    """A revocation under another member's id, or whose issuer's id does not commit to the key, is refused."""
    body = encode_revocation(ONE.id, OTHER.public_key, make_identity("third").id, NOW_MS, True)
    with pytest.raises(MalformedMessage, match="does not match"):
        make_verifier(ONE, OTHER).open_statement(signed(OTHER, body))


def test_verifier_refuses_a_revocation_that_is_badly_signed() -> None:
    """A revocation signed by another key, for another cluster or as an eviction raises BadSignature."""
    body = encode_revocation(ONE.id, ONE.public_key, OTHER.id, NOW_MS, True)
    for raw in (
        signed(OTHER, body),
        signed(ONE, body, ClusterId(b"d" * 16)),
        signed(ONE, encode_eviction(ONE.id, OTHER.id, 3, False))[:SIGNATURE_SIZE] + body,
    ):
        with pytest.raises(BadSignature):
            make_verifier(ONE, OTHER).open_statement(raw)


@pytest.mark.parametrize("revoked", [True, False])
def test_verifier_refuses_a_revocation_by_its_own_subject(revoked: bool) -> None:
    with pytest.raises(MalformedMessage, match="revocation for itself"):
        make_verifier(ONE).open_statement(revocation_by(ONE, ONE.id, revoked=revoked))


@pytest.mark.parametrize("key", [bytes(32), b"\x01" + bytes(31), b"\xff" * 32])
def test_verifier_rejects_a_revocation_under_a_weak_key(key: bytes) -> None:
    """A revocation under a key of small order, for which anybody can sign, or under no key at all is refused."""
    body = encode_revocation(derive_member_id(key, 5), key, OTHER.id, NOW_MS, True)
    for signature in (bytes(64), key + bytes(32), signed(ONE, body)[:64]):
        with pytest.raises((BadSignature, MalformedMessage)):
            make_verifier().open_statement(signature + body)


RAW_REVOCATION = revocation_by(ONE)


@given(st.integers(0, len(RAW_REVOCATION) * 8 - 1))
def test_verifier_opens_no_mutated_revocation(bit: int) -> None:
    mutated = (int.from_bytes(RAW_REVOCATION, "big") ^ 1 << bit).to_bytes(len(RAW_REVOCATION), "big")
    with suppress(MalformedMessage, BadSignature):
        assert make_verifier().open_statement(mutated) is None
