"""Replaces the oldest tombstones of external entries with a horizon, and drops the entries that horizons make void.

Only the number of tombstones moves a horizon, never a clock. So a cluster that was off for years keeps everything.

A horizon lists the entries that its author knows. One that has not reached the author becomes void with the deleted
ones, unless it is newer than the horizon. That takes a split during which one side deregisters `TOMBSTONES_KEPT`
entries of the same datacenter.
"""

import logging
from bisect import bisect_left
from math import inf
from typing import Final

import trio

from shoal.node.runtime.scheduler import yield_if_busy
from shoal.node.services import external_horizons
from shoal.node.services.external_entries import ExternalEntries, publication_order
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

    def __init__(self, entries: ExternalEntries, membership: Membership, sync: Completeness) -> None:
        self._entries = entries
        self._horizons = entries.horizons
        self._membership = membership
        self._sync = sync

    async def run(self) -> None:
        """Apply and make horizons until canceled."""
        due_at = inf
        while True:
            self._horizons.has_work = trio.Event()
            await self._drop_void()
            counts = self._entries.tombstone_counts
            crowded = [scope for scope, count in counts.items() if count > external_horizons.TOMBSTONES_MAX]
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
        rank = bisect_left(sorted(self._membership.live_ids()), self._membership.own_id)
        return (1 + rank.bit_length()) * ROUND_INTERVALS * self._membership.settings.probe_interval_s

    async def _compact(self, scope: bytes) -> None:
        """Make a horizon for a scope, provided that this node has all entries."""
        times = []
        survivors = []
        for key in self._entries.keys():  # noqa: SIM118
            await yield_if_busy()
            if self._sync.is_partial:
                return
            if (entry := self._entries.get(key)) is None or home_of(key, entry) != scope:
                continue
            if entry.body:
                survivors.append(locate(key, entry))
            else:
                times.append(entry.written_at)
        times.sort()
        kept = times[-TOMBSTONES_KEPT:]
        dropped_count = bisect_left(times, kept[0]) if kept else 0  # those of one millisecond stay together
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
