"""Facts as bytes: round trips, bounds, and their ids."""

from hashlib import blake2b
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.fact import (
    FACT_KEY_SIZE_MAX,
    FACT_SIZE_MAX,
    FACT_VERSION_MAX,
    KIND_FACT,
    Fact,
    encode_fact,
    fact_id,
)
from shoal.protocol.wire.field import pack
from shoal.protocol.wire.message import Claim, Packet, SyncClaims
from shoal.protocol.wire.packet import decode_packet, encode_packet
from shoal.protocol.wire.statement import decode_statement, statement_author, statement_subject
from shoal.protocol.wire.stream import decode_stream_message, encode_stream_message
from tests.protocol.wire.fact_sample import facts, sign_fact
from tests.protocol.wire.sample import ages, author, open_any

ME = author(1)
SIGNATURE = bytes(64)


def read(*fields: Any) -> Fact:
    """Decode a fact with any fields."""
    fact = decode_statement(SIGNATURE + bytes((KIND_FACT,)) + pack(fields))
    assert isinstance(fact, Fact)
    return fact


@pytest.mark.slow
@given(facts())
def test_fact_is_read_back(fact: Fact) -> None:
    """A fact is equal after decoding; its owner is both its author and its subject."""
    assert decode_statement(fact.raw) == fact
    assert fact.raw[64:] == encode_fact(fact.owner, fact.key, fact.version, fact.value)
    assert statement_author(fact) == statement_subject(fact) == fact.owner


@pytest.mark.slow
@given(facts(), ages)
def test_fact_travels_in_packets_and_in_syncs(fact: Fact, age_s: int) -> None:
    """A fact is a claim in packets and syncs like any other statement."""
    claim = Claim(fact, age_s)
    assert decode_packet(encode_packet(Packet((), (claim,))), open_any).claims == (claim,)
    message = SyncClaims((claim,), (), (), last=True)
    assert decode_stream_message(encode_stream_message(message), open_any) == message


REFUSED: dict[str, tuple[Any, ...]] = {
    "no owner": (b"", b"k", 1, b"v"),
    "an owner of another size": (bytes(15), b"k", 1, b"v"),
    "an owner as text": ("0" * 16, b"k", 1, b"v"),
    "a key as text": (ME.id, "k", 1, b"v"),
    "a key that is too long": (ME.id, bytes(FACT_KEY_SIZE_MAX + 1), 1, b"v"),
    "a watermark with a value": (ME.id, b"", 1, b"v"),
    "a watermark with no bytes for a value": (ME.id, b"", 1, ()),
    "a version below 0": (ME.id, b"k", -1, b"v"),
    "a version too large": (ME.id, b"k", FACT_VERSION_MAX + 1, b"v"),
    "a version that is true": (ME.id, b"k", True, b"v"),
    "a version as text": (ME.id, b"k", "1", b"v"),
    "a value as text": (ME.id, b"k", 1, "v"),
    "a value of nothing": (ME.id, b"k", 1, None),
    "a field too few": (ME.id, b"k", 1),
}


@pytest.mark.parametrize("fields", REFUSED.values(), ids=REFUSED)
def test_fact_of_another_shape_is_malformed(fields: tuple[Any, ...]) -> None:
    """A fact with a field of another type or beyond its bound raises MalformedMessage."""
    with pytest.raises(MalformedMessage):
        read(*fields)


@given(st.binary(max_size=300))
def test_arbitrary_fact_body_is_decoded_or_malformed(body: bytes) -> None:
    try:
        decode_statement(SIGNATURE + bytes((KIND_FACT,)) + body)
    except MalformedMessage:
        pass


def test_fact_at_its_bounds_is_read() -> None:
    """A fact with the longest key, the largest version and the largest size is decoded; one byte more is not."""
    whole = sign_fact(ME, bytes(FACT_KEY_SIZE_MAX), FACT_VERSION_MAX, bytes(3_000))
    room = FACT_SIZE_MAX - len(whole.raw)
    longest = sign_fact(ME, bytes(FACT_KEY_SIZE_MAX), FACT_VERSION_MAX, bytes(3_000 + room))
    assert len(longest.raw) == FACT_SIZE_MAX
    with pytest.raises(MalformedMessage, match=r"4097 bytes \(the limit is 4096\)"):
        sign_fact(ME, bytes(FACT_KEY_SIZE_MAX), FACT_VERSION_MAX, bytes(3_001 + room))


def test_only_facts_may_be_longer_than_records() -> None:
    """A record of a fact's size raises MalformedMessage: the larger bound is for facts alone."""
    raw = sign_fact(ME, b"k", 1, bytes(1_000)).raw
    with pytest.raises(MalformedMessage, match="the limit is 640"):
        decode_statement(raw[:64] + b"\x01" + raw[65:])


@given(st.binary(max_size=40), st.binary(max_size=40))
def test_fact_id_is_unique_per_owner_and_key(one: bytes, other: bytes) -> None:
    """The id of a fact is a hash of 16 bytes over owner and key."""
    them = author(2)
    expected = blake2b(ME.id + one, digest_size=16, person=b"shoal-fact-id").digest()
    assert fact_id(ME.id, one) == expected
    assert (fact_id(ME.id, one) == fact_id(ME.id, other)) == (one == other)
    assert fact_id(ME.id, one) != fact_id(them.id, one)
