"""Replaces the oldest tombstones of external entries with a horizon, and drops the entries that horizons make void.

Suppose that an external service is deregistered while host B is off. B still has the entry on disk, and only the
tombstone keeps B from bringing it back. B may return at any time, but tombstones cannot pile up forever.

A *horizon* replaces them. It consists of a time, and a list of the keys that are still registered. Any other entry
written up to that time is *void*, so B drops its entry when it receives the horizon. Each *scope*, which stands for one
datacenter's entries, has its own horizon. It advances when the scope has more than `TOMBSTONES_MAX` tombstones, and
never because time has passed. A cluster that was off for years therefore keeps everything.

A horizon can list only the entries that its author knows, so a node with a partial view makes none. An entry can still
be lost in a long partition: one side registers it, and the other then deregisters more than `TOMBSTONES_KEPT` entries
of the same datacenter. It is dropped with a warning when the partition heals.
"""

import logging
from bisect import bisect_left
from math import inf
from typing import Final

import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services.external import horizons
from shoal.node.services.external.entries import ExternalEntries, publication_order
from shoal.node.view.completeness import Completeness
from shoal.protocol.catalog.external import home_of
from shoal.protocol.catalog.horizon import locate, make_shards
from shoal.protocol.swim.members.membership import Membership

TOMBSTONES_KEPT: Final = 4_096
"""Per scope: how many of the newest tombstones a horizon leaves."""
ROUND_INTERVALS: Final = 10
"""Probe intervals that the oldest member waits for the entries in transit. Younger ones wait for further rounds."""

_log = logging.getLogger("shoal.catalog")


class ExternalCompaction:
    """Keeps the entries and the horizons consistent."""

    def __init__(self, entries: ExternalEntries, membership: Membership, completeness: Completeness) -> None:
        self._entries = entries
        self._horizons = entries.horizons
        self._membership = membership
        self._completeness = completeness

    async def run(self) -> None:
        """Apply and make horizons until canceled."""
        due_at = inf
        while True:
            self._horizons.has_work = trio.Event()
            await self._drop_void()
            counts = self._entries.tombstone_counts
            crowded = [scope for scope, count in counts.items() if count > horizons.TOMBSTONES_MAX]
            if not crowded:
                due_at = inf
            elif trio.current_time() < due_at:
                due_at = min(due_at, trio.current_time() + self._delay_s())
            else:
                due_at = trio.current_time() + self._delay_s()
                for scope in crowded:
                    await self._compact(scope)
            with trio.move_on_at(due_at):
                await self._horizons.has_work.wait()

    def _delay_s(self) -> float:
        """Return how long to wait before compacting. The oldest member goes first, so usually no other has to."""
        rank = bisect_left(sorted(self._membership.live_ids()), self._membership.own_id)
        return (1 + rank.bit_length()) * ROUND_INTERVALS * self._membership.settings.probe_interval_s

    async def _compact(self, scope: bytes) -> None:
        """Make a horizon for a scope, provided that this node has all entries."""
        times = []
        survivors = []
        for key in self._entries.keys():  # noqa: SIM118
            await yield_if_busy()
            if self._completeness.is_partial:
                return
            if (entry := self._entries.get(key)) is None or home_of(key, entry) != scope:
                continue
            if entry.body:
                survivors.append(locate(key, entry))
            else:
                times.append(entry.written_at)
        times.sort()
        kept = times[-TOMBSTONES_KEPT:]
        # A horizon covers a whole millisecond, so tombstones with the same time as the oldest kept one stay too.
        dropped_count = bisect_left(times, kept[0]) if kept else 0
        if dropped_count and times[dropped_count - 1] > self._horizons.until_ms(scope):
            for shard_key, shard in make_shards(scope, times[dropped_count - 1], survivors).items():
                self._horizons.merge(shard_key, shard)

    async def _drop_void(self) -> None:
        scopes = self._horizons.moved_scopes
        if not scopes:
            return
        self._horizons.moved_scopes = set()
        keys = [key for key, entry in self._entries.items() if home_of(key, entry) in scopes]
        names = []
        # Services are dropped before their checks, so that no instance passes for lack of checks in between.
        for key in sorted(keys, key=publication_order, reverse=True):
            await yield_if_busy()
            entry = self._entries.get(key)
            if entry is not None and self._horizons.is_void(key, entry):
                self._entries.discard(key)
                if entry.body:
                    names.append(key.node)
        if names:
            _log.warning(
                "dropped %d entries of external nodes, such as %a, which the cluster no longer has. If they were "
                "registered while this node was cut off, register them again",
                len(names),
                names[0],
            )
