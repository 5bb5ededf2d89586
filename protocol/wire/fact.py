"""Facts: a member's own data under a key - a service it offers, a check's status, its coordinates.

A fact is a signed statement like a record (`protocol.wire.statement`), written by its owner alone. Keys and values have
a meaning for their writers and readers only: here they are bytes.
"""

from dataclasses import dataclass
from hashlib import blake2b
from typing import Any

from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import ULID_SIZE, MemberId
from shoal.protocol.wire.field import U63_MAX, expect_blob, expect_fields, expect_id, expect_int, pack

KIND_FACT = 5
FACT_SIZE_MAX = 4_096
"""Encoded fact with signature: a service with its tags and notes takes some hundred bytes, a large one 2 KiB."""
FACT_KEY_SIZE_MAX = 512
"""A letter for the kind, and an id of up to 255 characters."""
FACT_VERSION_MAX = U63_MAX - 1
WATERMARK_KEY = b""
"""Below the version of the fact under this key all of the owner's facts are gone."""

FactId = MemberId
"""16 bytes that name an owner's key, as ids name members: listings and buckets treat both alike."""
_ID_PERSON = b"shoal-fact-id"
_FIELD_COUNT = 4


@dataclass(frozen=True, slots=True)
class Fact:
    """The owner's signature that under `key` stands `value`, or nothing any more."""

    raw: bytes
    owner: MemberId
    key: bytes
    version: int
    """Unix ms when it was written, or one more than the owner's fact before; of one owner no two are equal."""
    value: bytes
    """Empty: nothing stands there any more (a tombstone)."""
    metadata: bytes = b""
    """An optional fifth field that describes the value without counting toward its size. Older nodes only relay it."""


def fact_id(owner: MemberId, key: bytes) -> FactId:
    """Return the 16 bytes that name an owner's key."""
    return FactId(blake2b(owner + key, digest_size=ULID_SIZE, person=_ID_PERSON).digest())


def encode_fact(owner: MemberId, key: bytes, version: int, value: bytes, metadata: bytes = b"") -> bytes:
    """Return kind and body of a fact."""
    fields = (owner, key, version, value)
    return bytes((KIND_FACT,)) + pack((*fields, metadata) if metadata else fields)


def read_fact(raw: bytes, body: Any) -> Fact:
    """Read a fact's body.

    Raises:
        MalformedMessage: any field of another type or beyond its bound.
    """
    owner, key, version, value = expect_fields(body, "fact", _FIELD_COUNT)
    metadata = body[_FIELD_COUNT] if len(body) > _FIELD_COUNT else b""
    if key == WATERMARK_KEY and value:
        raise MalformedMessage("a watermark with a value")
    return Fact(
        raw,
        expect_id(owner),
        expect_blob(key, "key", FACT_KEY_SIZE_MAX),
        expect_int(version, "version", FACT_VERSION_MAX),
        expect_blob(value, "value", FACT_SIZE_MAX),
        metadata if type(metadata) is bytes else b"",
    )
