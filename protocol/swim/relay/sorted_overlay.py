"""A sorted list that starts from a shared, read-only base and stores only its differences from it.

The simulator runs thousands of nodes in one process, and they share one initial ring instead of each having a copy
(`members.shared_view`). On a real node, the base is empty.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Sequence

from shoal.protocol.ulid import MemberId

Entry = tuple[int, MemberId]
"""A position on the ring, and the member that has it."""


class SortedOverlay:
    """Entries with distinct positions, in ascending order. Lookups take logarithmic time."""

    __slots__ = ("_absent", "_base", "_own")

    def __init__(self, base: Sequence[Entry]) -> None:
        """Start out equal to `base`, which must be sorted and is never modified."""
        self._base = base
        self._absent: list[int] = []
        """The indexes in the base of the entries that were removed, in ascending order."""
        self._own: list[Entry] = []
        """The entries that are not in the base."""

    def __len__(self) -> int:
        return len(self._base) - len(self._absent) + len(self._own)

    def __getitem__(self, index: int) -> Entry:
        own = self._own
        if not self._base:
            return own[index]
        own_before = bisect_left(own, index, key=self._index_of)
        if own_before < len(own) and self._index_of(own[own_before]) == index:
            return own[own_before]
        return self._remaining_at(index - own_before)

    def count_before(self, position: int) -> int:
        """Return the number of entries with a lower position."""
        in_base = bisect_left(self._base, (position,))
        absent = bisect_left(self._absent, in_base)
        return in_base - absent + bisect_left(self._own, (position,))

    def add(self, entry: Entry) -> None:
        """Add an entry whose position is free."""
        index = self._find_in_base(entry)
        if index is None:
            insort(self._own, entry)
        else:
            del self._absent[bisect_left(self._absent, index)]

    def remove(self, entry: Entry) -> None:
        """Remove an entry that is in the list."""
        index = self._find_in_base(entry)
        if index is None:
            del self._own[bisect_left(self._own, entry)]
        else:
            insort(self._absent, index)

    def _index_of(self, entry: Entry) -> int:
        return self.count_before(entry[0])

    def _find_in_base(self, entry: Entry) -> int | None:
        index = bisect_left(self._base, entry)
        is_found = index < len(self._base) and self._base[index] == entry
        return index if is_found else None

    def _remaining_at(self, index: int) -> Entry:
        """Index the base as if the removed entries were not there."""
        absent = self._absent
        # The removed entry number n comes after `absent[n] - n` remaining entries.
        skipped = bisect_right(range(len(absent)), index, key=lambda n: absent[n] - n)
        return self._base[index + skipped]
