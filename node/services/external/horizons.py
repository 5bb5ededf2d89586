"""The horizons of all scopes (`protocol.catalog.horizon`), as records of the cluster. The latest one wins.

A *horizon* lets the cluster forget old tombstones of external entries. It has a time, and lists the *survivors*: the
keys that were still registered when it was made. Any other entry written up to that time is *void*, so a host with an
outdated disk cannot bring it back. `compaction` makes horizons, and has an example.

Each *scope*, which stands for one datacenter's entries, has its own horizon. The survivors may not fit in one value, so
a horizon is split by key into *shards*. Each shard is a record of its own, and applies without the others.
"""

from typing import Final

import trio

from shoal.node.clock import unix_ms
from shoal.node.records.store import PlainStore
from shoal.protocol.catalog.external import AHEAD_MAX_MS, ExternalEntry, ExternalKey, home_of
from shoal.protocol.catalog.horizon import HORIZON_PREFIX, KEY_SIZES, SHARDS, Horizon, locate, scope_of

TOMBSTONES_MAX: Final = 6_144
"""Per scope. Beyond this, a horizon replaces the oldest."""
SHARDS_MAX: Final = 64 * SHARDS
"""The horizons of 64 scopes. Any further scope keeps its tombstones."""


class Horizons(PlainStore[Horizon]):
    """The shards, by key."""

    prefix = HORIZON_PREFIX
    key_sizes = KEY_SIZES

    def __init__(self) -> None:
        super().__init__()
        self.has_work = trio.Event()
        """Set when a shard has changed, or a scope has too many tombstones. `ExternalCompaction` resets it."""
        self.moved_scopes: set[bytes] = set()
        """The scopes that may still have void entries in the store. `ExternalCompaction` clears it."""
        self._until_ms: dict[bytes, int] = {}
        """The latest time among the shards of each scope."""

    def encode(self, record: Horizon) -> bytes:
        """Return the value of a shard's fact."""
        return record.encode()

    def decode(self, key: bytes, value: bytes) -> Horizon:
        """Decode that value."""
        return Horizon.decode(value)

    def supersedes(self, record: Horizon, other: Horizon) -> bool:
        """Prefer the later horizon, and of two for the same time the one that keeps more."""
        if record.until_ms != other.until_ms or record == other:
            return record.until_ms > other.until_ms
        return (len(record.survivors), record.encode()) > (len(other.survivors), other.encode())

    def admits(self, key: bytes, record: Horizon) -> bool:
        """Reject a shard that is dated far ahead, and a new one beyond the limit."""
        has_room = len(self) < SHARDS_MAX or self.get(key) is not None
        return has_room and record.until_ms < unix_ms() + AHEAD_MAX_MS

    def _handle_replaced(self, key: bytes, before: Horizon | None, after: Horizon | None) -> None:
        if after is not None:
            scope = scope_of(key)
            self._until_ms[scope] = max(self.until_ms(scope), after.until_ms)
            self.moved_scopes.add(scope)
            self.has_work.set()

    def handle_tombstones(self, count: int) -> None:
        """Record how many tombstones a scope has now."""
        if count > TOMBSTONES_MAX:
            self.has_work.set()

    def until_ms(self, scope: bytes) -> int:
        """Return the time that a new entry of a scope must exceed; -1 if it has no horizon."""
        return self._until_ms.get(scope, -1)

    def is_void(self, key: ExternalKey, entry: ExternalEntry) -> bool:
        """Return whether an entry is from before the horizon, and its key was not registered by then."""
        if entry.written_at > self.until_ms(home_of(key, entry)):
            return False
        shard_key, digest = locate(key, entry)
        shard = self.get(shard_key)
        return shard is not None and entry.written_at <= shard.until_ms and digest not in shard.survivors
