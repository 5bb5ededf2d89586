"""Persists the status of checks, so that it survives a restart.

A TTL report is written before the call returns if it is the first, changes the status, or replaces a state that is
about to expire. There is no fsync: kill -9 loses nothing, but a power failure may. A report that only repeats the
status is written behind, in one batch per second.

One task does all the writing, and a report waits for it only briefly. A service sends its next report after the
response to the last one, so a slow disk would otherwise make its check expire.

The result of any other check is written only when its status changes. A single heartbeat row records until when those
results were current, so the write rate does not grow with the number of checks.
"""

import logging
from collections.abc import Callable, Iterable
from math import inf
from typing import NamedTuple

import msgspec
import trio

from shoal.node.runtime.host import wall_time
from shoal.node.runtime.slot import release_slot
from shoal.node.storage.data_files import RETRY_S
from shoal.node.storage.disk_worker import DiskStalled
from shoal.node.storage.error import StoreError, already_in_effect
from shoal.node.storage.services import ServiceStore, StoredState
from shoal.protocol.catalog.check import CheckStatus

WRITTEN_EVERY_S = 1.0
HEARTBEAT_EVERY_S = 30.0
WAIT_SHARE = 0.1
"""The part of its TTL that a report may wait for the disk. Services usually report after half of the TTL or sooner."""
WAIT_S_MAX = 1.0
"""The limit for long TTLs: far more than an unsynced write takes, and less than the timeouts of clients."""

_log = logging.getLogger("shoal.check")


class Report(NamedTuple):
    """What an application has reported to a TTL check."""

    check_id: str
    ttl_s: float
    status: CheckStatus
    output: str


class _Write(msgspec.Struct):
    """The result of writing one batch."""

    done: trio.Event = msgspec.field(default_factory=trio.Event)
    failure: str = ""


class CheckStates:
    """A write-behind cache of check states. Each is waiting, being written or stored."""

    def __init__(self, store: ServiceStore, unix_time: Callable[[], float] = wall_time) -> None:
        self._store = store
        self._unix_time = unix_time
        self._waiting: dict[str, StoredState] = {}
        self._writing: dict[str, StoredState] = {}
        self._stored: dict[str, StoredState] = {}
        self._statuses: dict[str, CheckStatus] = {}
        """The last status of each check that depends on the heartbeat."""
        self._heartbeat_due = -inf
        self._next_write = _Write()
        self._busy_since = inf
        """When the write in progress began. Waits count from then, so no report waits for one that is already late."""
        self._work = trio.Event()
        self._urgent = trio.Event()

    def record(self, id: str, status: CheckStatus, output: str) -> None:
        """Store the result of a check without a TTL in the background, if its status is new."""
        if self._statuses.get(id) is not status:
            self._statuses[id] = status
            self._write_soon(id, StoredState(status, output, 0.0))

    def expire(self, id: str) -> None:
        """Invalidate the stored report of a TTL check. Its next report is written immediately, whatever its status."""
        self._write_soon(id, StoredState(CheckStatus.CRITICAL, "", 0.0))

    def _write_soon(self, id: str, state: StoredState) -> None:
        self._stored.pop(id, None)
        self._writing.pop(id, None)
        self._waiting[id] = state
        self._work.set()
        self._urgent.set()

    def forget(self, id: str) -> None:
        """Forget a check. Its stored state is deleted along with its definition."""
        for states in (self._waiting, self._writing, self._stored, self._statuses):
            states.pop(id, None)

    async def save(self, reports: Iterable[Report]) -> None:
        """Queue reports. If a stored state cannot stand in for one, wait for the write unless the disk is slow.

        Raises:
            StoreError: the write failed. It is retried with the next batch.
        """
        urgent_ttls_s = [report.ttl_s for report in reports if self._queue(report)]
        if not urgent_ttls_s:
            return
        write = self._next_write
        release_slot()
        await self._wait_for(write, min(WAIT_S_MAX, min(urgent_ttls_s) * WAIT_SHARE))
        if write.failure:
            with already_in_effect("the status is in effect"):
                raise StoreError(write.failure)

    def _queue(self, report: Report) -> bool:
        """Queue a report, and return whether it must be written at once."""
        now = self._unix_time()
        state = StoredState(report.status, report.output, now + report.ttl_s)
        stored = self._stored.get(report.check_id)
        if stored is not None and stored.status is report.status and stored.expires_at > now + 2 * WRITTEN_EVERY_S:
            self._waiting[report.check_id] = state
            self._work.set()
            return False
        self._write_soon(report.check_id, state)
        return True

    async def _wait_for(self, write: _Write, timeout_s: float) -> None:
        waiting_since = min(self._busy_since, trio.current_time())
        with trio.move_on_at(waiting_since + timeout_s):
            await write.done.wait()

    async def run(self) -> None:
        """Write batches until canceled, and then write the last one."""
        try:
            while True:
                with trio.move_on_at(self._heartbeat_due if self._statuses else inf):
                    await self._work.wait()
                is_written = await self._write_batch()
                with trio.move_on_after(WRITTEN_EVERY_S if is_written else RETRY_S):
                    await self._urgent.wait()
        finally:
            await self._write_batch()

    async def _write_batch(self) -> bool:
        """Write the waiting states, and return whether that succeeded."""
        self._work = trio.Event()
        self._urgent = trio.Event()
        write, self._next_write = self._next_write, _Write()
        self._busy_since = trio.current_time()
        try:
            with trio.CancelScope(shield=True):
                await self._write_states(write)
                if self._statuses and self._heartbeat_due <= trio.current_time():
                    await self._store.save_heartbeat(self._unix_time())
                    self._heartbeat_due = trio.current_time() + HEARTBEAT_EVERY_S
        except StoreError as error:
            _log.debug("cannot save the state of checks: %s", error)
            return False
        finally:
            self._busy_since = inf
        return True

    async def _write_states(self, write: _Write) -> None:
        """Write states. After a failure they wait again, unless they were replaced or their check was removed."""
        self._writing, self._waiting = self._waiting, {}
        try:
            if self._writing:
                await self._store.save_states(dict(self._writing))
        except StoreError as error:
            # No report waits for a slow disk, so none fails because of one.
            write.failure = "" if isinstance(error, DiskStalled) else str(error)
            for id in self._writing:
                self._stored.pop(id, None)
            self._waiting = self._writing | self._waiting
            self._work.set()
            raise
        else:
            self._stored |= self._writing
        finally:
            self._writing = {}
            write.done.set()
