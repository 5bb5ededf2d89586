"""Splitting a catalog value that does not fit in one fact.

    fact    key                                          value
    head    the value's own key                          C1 || number of parts (1 byte) || BLAKE2b-128 of the value
    part    00 "part" || ID of the head || index (1)     the next 3,900 bytes of the value

All of them are ordinary facts, so a member that cannot read large values still stores and relays them. No MessagePack
value begins with C1, so it treats the head as malformed and does not list the entry. The head carries the value's
metadata.
"""

from collections.abc import Callable
from hashlib import blake2b

from shoal.protocol.ulid import ULID_SIZE, MemberId
from shoal.protocol.wire.fact import FACT_SIZE_MAX, Fact, FactId, fact_id

FACT_OVERHEAD = 128
"""Bytes of a fact besides its key and value: owner, version, signature, metadata and framing."""
PART_PREFIX = b"\x00part"
PART_SIZE = 3_900
PARTS_MAX = 9
"""Enough for the largest service."""
_HEAD_MARK = b"\xc1"
_DIGEST_SIZE = 16


def part_count(key: bytes, value: bytes) -> int:
    """Return the number of parts that a value needs, or 0 if it fits in one fact."""
    return 0 if len(key) + len(value) + FACT_OVERHEAD <= FACT_SIZE_MAX else -(-len(value) // PART_SIZE)


def published_size(key: bytes, value: bytes) -> int:
    """Return the approximate total size of the facts for a value, in bytes."""
    return len(key) + len(value) + FACT_OVERHEAD * (1 + part_count(key, value))


def part_key(owner: MemberId, key: bytes, index: int) -> bytes:
    """Return the key of one part of the value under `key`."""
    return PART_PREFIX + fact_id(owner, key) + bytes((index,))


def head_id(key: bytes) -> FactId | None:
    """Return the ID of the head that a part belongs to, or None if `key` is not the key of a part."""
    is_part = key.startswith(PART_PREFIX) and len(key) == len(PART_PREFIX) + ULID_SIZE + 1
    return FactId(key[len(PART_PREFIX) : -1]) if is_part else None


def split(key: bytes, value: bytes) -> tuple[bytes, list[bytes]]:
    """Return what to publish under the key itself, and the parts. A value that fits has no parts."""
    parts = [value[index * PART_SIZE : (index + 1) * PART_SIZE] for index in range(part_count(key, value))]
    return (_head(value, len(parts)) if parts else value), parts


def is_head(value: bytes) -> bool:
    """Return whether a fact's value stands for one that was split."""
    return len(value) == 2 + _DIGEST_SIZE and value.startswith(_HEAD_MARK) and value[1] <= PARTS_MAX


def join(head: Fact, get: Callable[[MemberId, bytes], Fact | None]) -> bytes | None:
    """Return the value that a head stands for, or None while a part is missing or belongs to another version."""
    count = head.value[1]
    parts = (get(head.owner, part_key(head.owner, head.key, index)) for index in range(count))
    value = b"".join(part.value for part in parts if part is not None)
    return value if _head(value, count) == head.value else None


def _head(value: bytes, count: int) -> bytes:
    return _HEAD_MARK + bytes((count,)) + blake2b(value, digest_size=_DIGEST_SIZE).digest()
