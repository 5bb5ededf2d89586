"""Decides when the queue is written, writes it, and tells each waiting caller the result.

Every put schedules a write, as soon as its `Urgency` demands, and every failure schedules a retry. So the owner of a
change has nothing to remember, and no timer runs while everything is saved.

A caller that needs its change on disk waits for its number. The writer commits the whole queue for as long as anybody
waits, so the callers who arrive during one commit share the next. Only the writer ends a wait, in one of three ways:

* The commit succeeds. Everybody whose number it includes has succeeded.
* The commit fails. The same callers have failed, and the others wait for the next commit.
* The commit takes `STALL_S`. Every caller has failed, and so does each new one until the commit ends.

A failure leaves the rows in the queue, and a commit that has stalled may still succeed. Both are right for a change
that is already in effect. A change that must not take effect unless it is stored, such as a new token, comes with a
`put_back` function, by which its owner queues the former value. The writer calls it at the moment of the failure, so no
later commit can include the rejected value.

On a full disk the queue grows, and each attempt writes all of it. With 2,000 unsaved services, every heartbeat would
cost 30 ms. So after a failure, new callers get the same error without an attempt, for a time that is proportional to
the length of the queue. A short queue is cheap to try, and its callers learn at once that the disk has recovered.
"""

import contextvars
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import Final

import trio

from shoal.node.runtime.host import wall_time
from shoal.node.storage.error import StoreError
from shoal.node.storage.rows import META
from shoal.node.storage.stall import DiskStalled, describe_stall, run_watched
from shoal.node.storage.write_queue import Batch, Durability, Urgency, WriteQueue

RETRY_S: Final = 5.0
"""Delay before retrying a failed write."""
SHARED_STEP_S: Final = 0.1
SHARED_STEP_ROWS: Final = 500
"""A failure is shared for one step per this many rows, up to `RETRY_S`. Attempts then take a few percent of a core."""

_log = logging.getLogger("shoal.state")


class _Waiter:
    def __init__(self, number: int, put_back: Callable[[], object] | None) -> None:
        self.number = number
        self.put_back = put_back
        self.ended = trio.Event()
        self.error: BaseException | None = None


class Writer:
    """Writes a queue with `commit`, which raises StoreError if it fails.

    A caller that waits gets its write at any time. The scheduled writes need `run`.
    """

    def __init__(self, path: Path, queue: WriteQueue, commit: Callable[[Batch], Awaitable[None]]) -> None:
        self._path = path
        self._queue = queue
        self._commit = commit
        self._waiters: list[_Waiter] = []
        self._task_ended: trio.Event | None = None
        """None while no task runs."""
        self._is_stalled = False
        self._has_rejected_values = False
        """Whether the commit that has stalled may store values that their owners have put back."""
        self._delay_s = inf
        """The urgency of the most urgent put that no commit has taken."""
        self._due_at = inf
        """When those puts must be written. `run` derives it, because a put may precede the event loop."""
        self._retry_at = -inf
        """Replaces `_due_at` while there is a `failure`."""
        self._shared_until = -inf
        """Until when new callers get the last failure."""
        self._rescheduled = trio.Event()
        queue.on_put = self._schedule
        self.busy_since = inf
        """When the commit in progress began, on Trio's clock."""
        self.failure = ""
        """Why the last commit failed; empty if it succeeded."""
        self.failure_count = 0

    # --- scheduled writes -----------------------------------------------------------------------

    def _schedule(self, urgency: Urgency) -> None:
        if urgency < self._delay_s:  # otherwise an earlier put is due first
            self._delay_s = urgency
            self._rescheduled.set()

    async def run(self) -> None:
        """Write each put when it is due, and retry after a failure, until canceled."""
        while True:
            await self._sleep_until_due()
            if self._task_ended is None:
                self._delay_s = self._due_at = inf
                await self.try_write()
            else:  # if that task takes the queue, nothing is due afterward
                await self.wait_idle()

    async def _sleep_until_due(self) -> None:
        while True:
            now = trio.current_time()
            self._due_at = min(self._due_at, now + self._delay_s)
            deadline = self._retry_at if self.failure else self._due_at
            if deadline <= now:
                return
            self._rescheduled = trio.Event()
            with trio.move_on_at(deadline):
                await self._rescheduled.wait()

    # --- waiting --------------------------------------------------------------------------------

    def require_ready(self) -> None:
        """Raise StoreError if the commit in progress is overdue (`DiskStalled`), or the last failure is shared."""
        self._require_responsive()
        if self.failure and trio.current_time() < self._shared_until:
            raise StoreError(self.failure)

    def _require_responsive(self) -> None:
        if self._is_stalled:
            raise DiskStalled(describe_stall(self._path))

    async def wait(self, number: int, put_back: Callable[[], object] | None = None) -> None:
        """Have a change written, and wait for that. Cancellation ends the wait, but not the write.

        With `put_back`, the caller must `require_ready` before it queues the change.

        Raises:
            StoreError: the commit has failed, or has stalled (`DiskStalled`), or the last failure is shared.
        """
        if self._queue.is_saved(number):
            return
        if put_back is None:
            self.require_ready()
        await self._wait_for_commit(_Waiter(number, put_back))

    async def try_write(self) -> None:
        """Write the queue, however recent the last failure is. The result is in `failure`."""
        if self._queue or self.failure:
            with suppress(StoreError):
                await self._wait_for_commit(_Waiter(self._queue.last_number, None))

    async def check(self) -> None:
        """Find out whether a commit would succeed. Unless the last one failed, it is empty, and so costs no write."""
        with suppress(StoreError):
            await self._wait_for_commit(_Waiter(self._queue.saved_number, None))

    async def _wait_for_commit(self, waiter: _Waiter) -> None:
        self._require_responsive()
        self._waiters.append(waiter)
        if self._task_ended is None:
            self._task_ended = trio.Event()
            # A system task, because the start writes before the node has a nursery, and the stop afterward.
            trio.lowlevel.spawn_system_task(self._serve_waiters, self._task_ended, context=contextvars.copy_context())
        await waiter.ended.wait()
        if waiter.error is not None:
            raise waiter.error

    async def wait_idle(self) -> None:
        """Wait for the end of the commits in progress, however long they take."""
        while self._task_ended is not None:
            await self._task_ended.wait()

    # --- committing -----------------------------------------------------------------------------

    def set_failure(self, failure: str) -> None:
        """Record the result of a commit."""
        if failure:
            self.failure_count += 1
            _log.error("cannot save state: %s", failure)
        elif self.failure:
            _log.info("state is being saved again")
        self.failure = failure

    def put_probe(self) -> int:
        """Queue a row whose only purpose is to find out whether the disk works."""
        return self._queue.put((META, "tried_at"), (wall_time(),))

    async def _serve_waiters(self, ended: trio.Event) -> None:
        with trio.CancelScope(shield=True):
            try:
                while self._waiters or self._has_rejected_values:
                    await self._write_queue()
            finally:
                self._task_ended = None
                ended.set()

    async def _write_queue(self) -> None:
        batch = self._take_batch()
        self._has_rejected_values = False
        self.busy_since = trio.current_time()
        try:
            await run_watched(lambda: self._commit(batch), self._declare_stall)
        except BaseException as error:  # the callers raise it; in a system task it would end the event loop
            self._end_waits(batch.number, error)
            if isinstance(error, StoreError):  # anything else is a bug, whose message may quote a secret
                self.set_failure(str(error))
                self._back_off(len(batch.entries))
            else:
                self._schedule(Urgency.NOW)
        else:
            self._queue.confirm(batch)
            self._end_waits(batch.number, None)
            if not self._has_rejected_values:
                self.set_failure("")
        finally:
            self.busy_since = inf
            self._is_stalled = False
            self._rescheduled.set()

    def _back_off(self, row_count: int) -> None:
        now = trio.current_time()
        self._retry_at = now + RETRY_S
        self._shared_until = now + min(RETRY_S, row_count // SHARED_STEP_ROWS * SHARED_STEP_S)

    def _take_batch(self) -> Batch:
        if self.failure:  # the deletion of a missing row, for example, would succeed even on a full disk
            self.put_probe()
        elif all(self._queue.is_saved(waiter.number) for waiter in self._waiters):  # only `check` is waiting
            return Batch({}, self._queue.saved_number, Durability.CRASH)
        self._delay_s = self._due_at = inf
        return self._queue.take()

    def _declare_stall(self) -> None:
        reason = describe_stall(self._path)
        self._is_stalled = True
        self._has_rejected_values = any(waiter.put_back for waiter in self._waiters)
        self._end_waits(self._queue.last_number, DiskStalled(reason))
        self.set_failure(reason)

    def _end_waits(self, last_number: int, error: BaseException | None) -> None:
        """Give one result to the callers of all changes up to a number."""
        ended = [waiter for waiter in self._waiters if waiter.number <= last_number]
        self._waiters = [waiter for waiter in self._waiters if waiter.number > last_number]
        for waiter in ended:
            if error is not None and waiter.put_back is not None:
                waiter.put_back()
            waiter.error = error
            waiter.ended.set()
