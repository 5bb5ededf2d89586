"""The fact in which a node names the remembered members that it misses. `witnesses` explains its use.

    flags (1 byte) || member IDs (16 bytes each, ascending)

A node that misses nobody, and is sure of that, publishes none.
"""

from collections.abc import Collection
from typing import Final, Self

import msgspec

from shoal.node.view.gaps import Gap
from shoal.protocol.ulid import ULID_SIZE, MemberId, ulid_time_ms

MISSING_KEY: Final = b"\x00missing"
IDS_MAX: Final = 32
"""The fact then fits in a datagram. After a power cut, every node may publish one."""
_UNSURE: Final = 1
_RANGE: Final = 2


class Missing(msgspec.Struct, frozen=True):
    """The value of the fact. The default stands for its absence."""

    ids: tuple[MemberId, ...] = ()
    is_range: bool = False
    """Whether every ID from the first to the last counts as named."""
    is_unsure: bool = False
    """Whether a peer misses a member that this node may never have heard of."""

    @classmethod
    def of(cls, ids: Collection[MemberId], *, is_unsure: bool) -> Self:
        """Return a value that names at least these members."""
        if len(ids) > IDS_MAX:
            return cls((min(ids), max(ids)), is_range=True, is_unsure=is_unsure)
        return cls(tuple(sorted(ids)), is_unsure=is_unsure)

    def names(self, id: MemberId) -> bool:
        """Return whether the owner may miss a member."""
        return self.ids[0] <= id <= self.ids[-1] if self.is_range else id in self.ids

    def overlaps(self, gap: Gap) -> bool:
        """Return whether the owner may miss a member that was created in a period."""
        created = [ulid_time_ms(id) for id in self.ids]
        if self.is_range:
            return gap.begin_ms <= created[-1] and created[0] <= gap.end_ms
        return any(gap.begin_ms <= at_ms <= gap.end_ms for at_ms in created)

    def encode(self) -> bytes | None:
        """Return the fact's value, or None if there is nothing to say."""
        if not (self.ids or self.is_unsure):
            return None
        flags = _UNSURE * self.is_unsure | _RANGE * self.is_range
        return bytes([flags]) + b"".join(self.ids)

    @classmethod
    def decode(cls, value: bytes) -> Self:
        """Invert `encode`. A malformed value counts as unsure, so that it removes nobody."""
        if not value:
            return cls()
        flags = value[0]
        count, remainder = divmod(len(value) - 1, ULID_SIZE)
        is_range = bool(flags & _RANGE)
        if remainder or count > IDS_MAX or (is_range and not count):
            return cls(is_unsure=True)
        ids = tuple(MemberId(value[start : start + ULID_SIZE]) for start in range(1, len(value), ULID_SIZE))
        return cls(ids, is_range=is_range, is_unsure=bool(flags & _UNSURE))
