"""The bounded cache in which front ends keep their responses, or the parts of them."""

from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

ENTRIES_MAX: Final = 512
"""A monitoring system repeats one request per service."""
TOTAL_SIZE_MAX: Final = 8 << 20


class ResponseCache[T]:
    """An LRU cache that holds one version per key."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Hashable, tuple[object, T, int]] = OrderedDict()
        self._size = 0

    def find(self, key: Hashable, version: object) -> T | None:
        """Return the value of exactly this version, or None."""
        entry = self._entries.get(key)
        if entry is None or entry[0] != version:
            return None
        self._entries.move_to_end(key)
        return entry[1]

    def keep(self, key: Hashable, version: object, value: T, size: int) -> None:
        """Replace the key's entry with a value of `size` bytes. A value larger than the cache is not stored."""
        self.drop(key)
        if size > TOTAL_SIZE_MAX:
            return
        self._entries[key] = (version, value, size)
        self._size += size
        while len(self._entries) > ENTRIES_MAX or self._size > TOTAL_SIZE_MAX:
            self.drop(next(iter(self._entries)))

    def drop(self, key: Hashable) -> None:
        """Remove the key's entry, if it has one."""
        entry = self._entries.pop(key, None)
        if entry is not None:
            self._size -= entry[2]
