"""Key changes: signed statements that add a cluster key, make it primary or retire it.

An ADD contains the key itself, so it is sent only to individual members. USE and RETIRE refer to the key by ID and are
gossiped. `protocol.swim.keys` implements them.
"""

from collections.abc import Iterable
from enum import IntEnum
from hashlib import blake2b
from typing import Any

import msgspec

from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import (
    U63_MAX,
    expect_bool,
    expect_bytes,
    expect_chunks,
    expect_fields,
    expect_id,
    expect_int,
    pack,
)

KIND_KEY_CHANGE = 6
CLUSTER_KEY_SIZE = 32
KEY_ID_SIZE = 4
KEY_VERSION_MAX = U63_MAX
KEY_COUNT_MAX = 8
"""The limit on installed keys. A rotation needs two; the rest allow rotations to overlap."""

SHUT_OUT_MAX = 48
"""The number of excluded IDs that fit in one statement."""

_ISSUER_KEY_SIZE = 32
_TAIL_SIZE = 8
"""An excluded ID is identified by its last bytes, which commit to its owner's public key."""
_KEY_ID_PERSON = b"shoal-key-id"


class KeyStep(IntEnum):
    """What a change does to a key. The changes for one key are merged in this order."""

    ADD = 1
    USE = 2
    RETIRE = 3


class KeyChange(msgspec.Struct, frozen=True):
    """One step for one key, signed by a member or with the operator key.

    It outlives the issuer's membership, so it includes the issuer's public key, to which the issuer's ID commits.
    """

    raw: bytes
    issuer: MemberId
    issuer_key: bytes
    step: KeyStep
    version: int
    """The issuer's Unix time in ms, or the previous version plus 1. It orders changes, and is never compared with the
    receiver's clock."""
    rotates: bool
    """The change is part of a rotation: only existing members get the new key, and only they may use the old one."""
    key: bytes
    """The 32-byte key for ADD, and empty otherwise."""
    key_id: bytes
    shut_out: tuple[bytes, ...] = ()
    """For the ADD of a rotation, the last 8 bytes of each ID that must not get the key even if it is reinstated."""

    def shuts_out(self, id: MemberId) -> bool:
        """Return whether a member is excluded from receiving the key."""
        return id[-_TAIL_SIZE:] in self.shut_out

    def shuts_out_more_than(self, ids: Iterable[MemberId]) -> bool:
        """Return whether any member other than these is excluded."""
        return not {id[-_TAIL_SIZE:] for id in ids}.issuperset(self.shut_out)


def derive_key_id(key: bytes) -> bytes:
    """Return a cluster key's ID: the first 4 bytes of its BLAKE2b hash, personalized with "shoal-key-id"."""
    return blake2b(key, person=_KEY_ID_PERSON).digest()[:KEY_ID_SIZE]


def encode_key_change(
    issuer: MemberId,
    issuer_key: bytes,
    step: KeyStep,
    version: int,
    key: bytes,
    *,
    rotates: bool,
    shut_out: Iterable[bytes] = (),
) -> bytes:
    """Return the kind and body of a change, ready to be signed.

    `key` is the key itself for ADD, and its ID otherwise. `shut_out` has up to 48 member IDs or their last 8 bytes.
    """
    tails = b"".join(id[-_TAIL_SIZE:] for id in shut_out)
    return bytes((KIND_KEY_CHANGE,)) + pack((issuer, issuer_key, int(step), version, rotates, key, tails))


def read_key_change(raw: bytes, body: Any) -> KeyChange:
    """Read the body of a change.

    Raises:
        MalformedMessage: a field has the wrong type or is out of range.
    """
    issuer, issuer_key, step, version, rotates, key, tails = expect_fields(body, "key change", 7)
    known = KeyStep(expect_int(step, "step", max(KeyStep), min(KeyStep)))
    adds = known is KeyStep.ADD
    expect_bytes(key, "key" if adds else "key id", CLUSTER_KEY_SIZE if adds else KEY_ID_SIZE)
    if tails and not (adds and rotates):
        raise MalformedMessage("the key change has excluded IDs, but does not add a rotation's key")
    return KeyChange(
        raw,
        expect_id(issuer),
        expect_bytes(issuer_key, "public key", _ISSUER_KEY_SIZE),
        known,
        expect_int(version, "version", KEY_VERSION_MAX, 1),
        expect_bool(rotates, "rotates"),
        key if adds else b"",
        derive_key_id(key) if adds else key,
        expect_chunks(tails, "excluded IDs", _TAIL_SIZE, SHUT_OUT_MAX),
    )
