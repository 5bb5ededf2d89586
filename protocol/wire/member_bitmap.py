"""A set of members as a Bloom filter that is small enough for a ping.

The last bytes of an ID are already a hash. Read the ID as a big-endian integer, and write it in the base that is the
bitmap's number of bits. Its three lowest digits are the member's bits. Bit 0 is the lowest bit of the first byte.
"""

from collections.abc import Iterable, Iterator

from shoal.protocol.ulid import MemberId

BITMAP_SIZE_MAX = 1_024
"""In bytes. With a ping and the cipher's overhead, this fits the smallest MTU that IPv6 allows."""
BITS_PER_MEMBER = 3


def bitmap_of(ids: Iterable[MemberId], size: int) -> bytes:
    """Return the bitmap of `size` bytes, at least 1, in which the bits of these members are set."""
    bitmap = bytearray(size)
    for id in ids:
        for bit in _bits_of(id, size):
            bitmap[bit // 8] |= 1 << bit % 8
    return bytes(bitmap)


def may_contain(bitmap: bytes, id: MemberId) -> bool:
    """Return whether a member's bits are set. They may have been set for other members."""
    return all(bitmap[bit // 8] & 1 << bit % 8 for bit in _bits_of(id, len(bitmap)))


def _bits_of(id: MemberId, size: int) -> Iterator[int]:
    rest = int.from_bytes(id)
    for _ in range(BITS_PER_MEMBER):
        rest, bit = divmod(rest, 8 * size)
        yield bit
