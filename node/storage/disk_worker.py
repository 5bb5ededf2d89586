"""Runs the work on one file in turn, and ends every wait for it once the disk has hung for `STALL_S`.

A write to a frozen or failing disk can block for hours, and nothing can interrupt its thread. If its callers waited as
long, they would hold their locks and request slots, and the node would look healthy while it stopped responding. So the
work runs in a task of its own, and a caller only waits for that. The work may succeed after its caller has failed.
"""

import contextvars
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final, Generic, TypeVar, cast

import trio

from shoal.node.runtime.host import current_host
from shoal.node.storage.error import StoreError

STALL_S: Final = 10.0
"""A write that takes longer counts as failing until it ends. A disk with 2 s per sync stays below this."""
POLL_S: Final = 0.5
"""How often a caller looks at the time that the running work has taken."""

T = TypeVar("T")

_log = logging.getLogger("shoal.state")


class DiskStalled(StoreError):
    """A write has not ended in time. It may yet succeed."""


class _Job(Generic[T]):
    def __init__(self) -> None:
        self.ended = trio.Event()
        self.result: T | None = None
        self.error: BaseException | None = None
        self.is_awaited = True


class DiskWorker:
    """One piece of work at a time, in order. `on_stall` is called once for each that takes too long."""

    def __init__(self, path: Path, on_stall: Callable[[str], None] = lambda _: None) -> None:
        self.lock = trio.Lock()
        """Held while work runs. Acquiring it directly waits for the disk without a limit."""
        self._reason = f"{path} cannot be written: the disk has not responded for {STALL_S:g} s"
        self._on_stall = on_stall
        self._busy_s = 0.0
        """For how long the running work has been watched."""
        self._watched_at: float | None = None
        """When `_busy_s` was last updated, or None if nothing is running."""

    @property
    def is_stalled(self) -> bool:
        """Whether the running work is overdue."""
        return self._busy_s >= STALL_S

    def require_responsive(self) -> None:
        """Raise `DiskStalled` if the running work is overdue."""
        if self.is_stalled:
            raise DiskStalled(self._reason)

    async def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work` after all earlier work, and return its result. Cancellation interrupts neither it nor the wait.

        Raises:
            DiskStalled: this or earlier work hangs. If that was known at the call, `work` never runs.
        """
        self.require_responsive()
        job: _Job[T] = _Job()
        trio.lowlevel.spawn_system_task(self._run_job, work, job, context=contextvars.copy_context())
        try:
            while not job.ended.is_set():
                self._watch()
                self.require_responsive()
                with trio.CancelScope(shield=True, deadline=trio.current_time() + POLL_S):
                    await job.ended.wait()
        finally:
            job.is_awaited = False
        if job.error is not None:
            raise job.error
        return cast(T, job.result)

    async def _run_job(self, work: Callable[[], Awaitable[T]], job: _Job[T]) -> None:
        with trio.CancelScope(shield=True):
            async with self.lock:
                self._watched_at = current_host().uptime_s()
                try:
                    job.result = await work()
                except BaseException as error:  # the caller raises it; in a system task it would end the event loop
                    job.error = error
                finally:
                    self._watched_at = None
                    self._busy_s = 0.0
                    job.ended.set()
        if not job.is_awaited and job.error is not None and not isinstance(job.error, StoreError):
            _log.error("an overdue write has failed", exc_info=job.error)

    def _watch(self) -> None:
        if self._watched_at is None or self.is_stalled:
            return
        now = current_host().uptime_s()
        # If the whole process was suspended, the write had no chance to finish, and the disk is not to blame.
        self._busy_s += min(now - self._watched_at, 2 * POLL_S)
        self._watched_at = now
        if self._busy_s >= STALL_S:
            self._on_stall(self._reason)
