"""Identities: an id commits to its key, and damage is detected."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.security.identity import (
    IDENTITY_SIZE,
    Identity,
    StatementSigner,
    commits,
    derive_member_id,
    exchange_key,
)
from shoal.protocol.security.verifier import is_signed
from shoal.protocol.ulid import TIME_MS_MAX, ClusterId, MemberId, ulid_time_ms
from shoal.protocol.wire.statement import statement_text
from tests.protocol.security.sample import NOW_MS, make_identity

CLUSTER = ClusterId(b"c" * 16)


def test_identity_id_carries_time_and_commits_to_key() -> None:
    """An id has its time of creation, and belongs to one key."""
    identity, other = make_identity("one"), make_identity("other")
    assert ulid_time_ms(identity.id) == identity.time_ms == NOW_MS
    assert commits(identity.id, identity.public_key)
    assert not commits(identity.id, other.public_key)


@given(st.binary(min_size=32, max_size=32), st.integers(0, TIME_MS_MAX), st.integers(0, 127))
def test_identity_commitment_covers_every_bit(key: bytes, time_ms: int, bit: int) -> None:
    """An id with one changed bit, also in its time, does not belong to its key."""
    id = derive_member_id(key, time_ms)
    changed = MemberId((int.from_bytes(id, "big") ^ 1 << bit).to_bytes(16, "big"))
    assert commits(id, key)
    assert not commits(changed, key)


def test_identity_round_trips_through_its_file() -> None:
    identity = make_identity("one")
    blob = identity.to_bytes()
    assert len(blob) == IDENTITY_SIZE
    assert Identity.from_bytes(blob) == identity


@given(st.integers(0, IDENTITY_SIZE * 8 - 1))
def test_identity_file_corruption_is_detected(bit: int) -> None:
    blob = make_identity("one").to_bytes()
    damaged = (int.from_bytes(blob, "big") ^ 1 << bit).to_bytes(IDENTITY_SIZE, "big")
    with pytest.raises(MalformedMessage):
        Identity.from_bytes(damaged)


@pytest.mark.slow
@given(st.binary(max_size=80))
def test_identity_refuses_arbitrary_bytes(blob: bytes) -> None:
    with pytest.raises(MalformedMessage):
        Identity.from_bytes(blob)


def test_identity_repr_hides_secrets() -> None:
    identity = make_identity("one")
    assert identity.seed.hex() not in repr(identity)
    assert repr(identity.seed) not in repr(identity)
    assert repr(identity.exchange_secret) not in repr(identity)


@pytest.mark.parametrize(
    "key", [bytes(32), b"\x01" + bytes(31), b"\xff" * 32, bytes.fromhex("ecff" + "ff" * 29 + "7f")]
)
def test_exchange_key_refuses_what_libsodium_refuses(key: bytes) -> None:
    """Points of small order, and bytes that are not a curve point, raise MalformedMessage."""
    with pytest.raises(MalformedMessage):
        exchange_key(key)


def test_signer_binds_kind_cluster_and_body() -> None:
    """A signature is valid for its own kind, cluster and text alone."""
    identity = make_identity("one")
    signature = StatementSigner(identity, CLUSTER).sign(b"\x02body")
    assert is_signed(signature, statement_text(CLUSTER, b"\x02body"), identity.public_key)
    for kind in (b"\x01", b"\x03", b"\x04"):
        assert not is_signed(signature, statement_text(CLUSTER, kind + b"body"), identity.public_key)
    assert not is_signed(signature, statement_text(ClusterId(b"d" * 16), b"\x02body"), identity.public_key)
    assert not is_signed(signature, statement_text(CLUSTER, b"\x02Body"), identity.public_key)


@pytest.mark.parametrize("body", [b"", b"\x00body", b"\xc7body"])
def test_signer_refuses_other_kinds(body: bytes) -> None:
    with pytest.raises(InvalidRequest):
        StatementSigner(make_identity("one"), CLUSTER).sign(body)
