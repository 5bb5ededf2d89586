"""Horizons, which let a cluster forget old deregistrations of external nodes without their entries coming back.

Tombstones cannot be kept forever, but a host may return from any time in the past. A horizon turns the question around:
instead of what was deleted before some time, it lists what still existed. Any other entry or tombstone that was written
up to that time is *void*.

Each scope has its own horizon, which also covers the plain entries of that origin. So one site's deregistrations say
nothing about the entries of another. A horizon is cut into shards by the digests of the keys, which keeps each within
the size of a value. A shard stands on its own.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from hashlib import blake2b
from typing import Final, Self

from shoal.protocol.catalog.bounds import SERVICE_SIZE_MAX
from shoal.protocol.catalog.external import SCOPE_SIZE, WRITTEN_MAX, ExternalEntry, ExternalKey, home_of
from shoal.protocol.error import MalformedMessage
from shoal.protocol.wire.field import FIELDS_MAX, expect_blob, expect_fields, expect_int, pack, unpack

HORIZON_PREFIX: Final = b"\x00horizon"
"""The number of the shard and the scope follow."""
KEY_SIZES: Final = (1, 1 + SCOPE_SIZE)
SHARDS: Final = 16
"""Each has room for 5,461 keys, and gets about 4,096 in a full catalog."""
DIGEST_SIZE: Final = 6
_PERSON: Final = b"shoal-horizon"


@dataclass(frozen=True, slots=True)
class Horizon:
    """One shard of a scope's horizon."""

    until_ms: int
    survivors: frozenset[bytes]
    """The digests of the keys that were registered when the horizon was made."""

    def encode(self) -> bytes:
        """Return the value of its fact."""
        return pack((self.until_ms, b"".join(sorted(self.survivors))))

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode the value of a fact.

        Raises:
            MalformedMessage: a field has the wrong type or exceeds its limit.
        """
        until_ms, digests = expect_fields(unpack(data, FIELDS_MAX), "horizon", 2)
        size = len(expect_blob(digests, "surviving keys", SERVICE_SIZE_MAX))
        if size % DIGEST_SIZE:
            raise MalformedMessage(f"each surviving key must have {DIGEST_SIZE} bytes")
        survivors = frozenset(digests[start : start + DIGEST_SIZE] for start in range(0, size, DIGEST_SIZE))
        return cls(expect_int(until_ms, "horizon", WRITTEN_MAX - 1), survivors)


def is_horizon_key(key: bytes) -> bool:
    """Return whether the key of a fact is that of a shard."""
    return key.startswith(HORIZON_PREFIX) and len(key) - len(HORIZON_PREFIX) in KEY_SIZES


def scope_of(shard_key: bytes) -> bytes:
    """Return the scope that a shard belongs to."""
    return shard_key[len(HORIZON_PREFIX) + 1 :]


def locate(key: ExternalKey, entry: ExternalEntry) -> tuple[bytes, bytes]:
    """Return the key of an entry's shard, and the entry's digest in it."""
    digest = blake2b(key.encode(), digest_size=1 + DIGEST_SIZE, person=_PERSON).digest()
    return _shard_key(digest[0] % SHARDS, home_of(key, entry)), digest[1:]


def make_shards(scope: bytes, until_ms: int, survivors: Iterable[tuple[bytes, bytes]]) -> dict[bytes, Horizon]:
    """Return all shards of a horizon by key, given the result of `locate` for each registered entry."""
    digests: dict[bytes, set[bytes]] = {_shard_key(number, scope): set() for number in range(SHARDS)}
    for shard_key, digest in survivors:
        digests[shard_key].add(digest)
    return {shard_key: Horizon(until_ms, frozenset(found)) for shard_key, found in digests.items()}


def _shard_key(number: int, scope: bytes) -> bytes:
    return HORIZON_PREFIX + bytes((number,)) + scope
