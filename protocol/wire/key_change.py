"""Changes of the cluster's keys: a signed statement that adds a key, puts one in use, or retires one.

The statement that adds a key carries the key. It is sent to members alone, one by one (`protocol.swim.keys.sharing`);
the other two name the key by its id, and spread by gossip.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import IntEnum
from hashlib import blake2b
from typing import Any

from shoal.protocol.error import MalformedMessage
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.field import (
    U63_MAX,
    expect_blob,
    expect_bool,
    expect_bytes,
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
"""Keys held at a time: a rotation needs two; the rest is for rotations that overlap."""

SHUT_OUT_MAX = 48
"""Ids that one key names as shut out: its statement has room for so many, and somebody revoked has seldom more."""

_ISSUER_KEY_SIZE = 32
_TAIL_SIZE = 8
"""Bytes of an id, from its end, by which it is named there: these commit to its owner's key."""
_KEY_ID_PERSON = b"shoal-key-id"


class KeyStep(IntEnum):
    """What a change does to one key. Those of one key are merged in this order."""

    ADD = 1
    USE = 2
    RETIRE = 3


@dataclass(frozen=True, slots=True)
class KeyChange:
    """One step of one key, signed by the member that made it, or with the operator's key.

    It outlives its issuer's membership, so it carries the issuer's key, to which the issuer's id commits.
    """

    raw: bytes
    issuer: MemberId
    issuer_key: bytes
    step: KeyStep
    version: int
    """Unix ms at the issuer, or one more than the version that it follows. It orders changes, and is compared with no
    receiver's clock."""
    rotates: bool
    """Of a rotation: the new key is sent only to former members, and the old one still admits those."""
    key: bytes
    """ADD: the 32 bytes of the key; otherwise none."""
    key_id: bytes
    shut_out: tuple[bytes, ...] = ()
    """ADD of a rotation: the last 8 bytes of ids that are not to have the key, even if they are reinstated."""

    def shuts_out(self, id: MemberId) -> bool:
        """Return whether nobody may send the key to a member."""
        return id[-_TAIL_SIZE:] in self.shut_out


def derive_key_id(key: bytes) -> bytes:
    """Return the 4 bytes by which a cluster key is named: the first of its BLAKE2b, person "shoal-key-id"."""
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
    """Return kind and body of a change, ready to be signed; `key` is the key itself for ADD, and else its id.

    `shut_out` are up to 48 ids, or the ends of them.
    """
    tails = b"".join(id[-_TAIL_SIZE:] for id in shut_out)
    return bytes((KIND_KEY_CHANGE,)) + pack((issuer, issuer_key, int(step), version, rotates, key, tails))


def read_key_change(raw: bytes, body: Any) -> KeyChange:
    """Read the body of a change.

    Raises:
        MalformedMessage: any field of another type or beyond its bound.
    """
    issuer, issuer_key, step, version, rotates, key, tails = expect_fields(body, "key change", 7)
    known = KeyStep(expect_int(step, "step", max(KeyStep), min(KeyStep)))
    adds = known is KeyStep.ADD
    expect_bytes(key, "key" if adds else "key id", CLUSTER_KEY_SIZE if adds else KEY_ID_SIZE)
    expect_blob(tails, "ids that are shut out", SHUT_OUT_MAX * _TAIL_SIZE)
    if len(tails) % _TAIL_SIZE or (tails and not (adds and rotates)):
        raise MalformedMessage("a key change that shuts out no whole ids, or adds no key of a rotation")
    return KeyChange(
        raw,
        expect_id(issuer),
        expect_bytes(issuer_key, "public key", _ISSUER_KEY_SIZE),
        known,
        expect_int(version, "version", KEY_VERSION_MAX, 1),
        expect_bool(rotates, "rotates"),
        key if adds else b"",
        derive_key_id(key) if adds else key,
        tuple(tails[at : at + _TAIL_SIZE] for at in range(0, len(tails), _TAIL_SIZE)),
    )
