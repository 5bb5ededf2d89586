"""Runs the work on a file other than the state database in turn, and ends every wait for it if the disk stalls."""

import contextvars
import logging
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any, cast

import trio

from shoal.node.storage.error import StoreError
from shoal.node.storage.stall import DiskStalled, describe_stall, run_watched

_log = logging.getLogger("shoal.state")


class _Job[T]:
    def __init__(self) -> None:
        self.ended = trio.Event()
        """Set when the caller has its result. After a stall, that is before the work ends."""
        self.result: T | None = None
        self.error: BaseException | None = None


class DiskWorker:
    """One piece of work at a time, in order. `on_stall` is called once for each that takes too long."""

    def __init__(self, path: Path, on_stall: Callable[[str], None] = lambda _: None) -> None:
        self.lock = trio.Lock()
        """Held while work runs. Acquiring it directly waits for the disk without a limit."""
        self._reason = describe_stall(path)
        self._on_stall = on_stall
        self._awaited: dict[_Job[Any], None] = {}
        self._is_stalled = False

    async def run[T](self, work: Callable[[], Awaitable[T]]) -> T:
        """Run `work` after all earlier work, and return its result. Cancellation interrupts neither it nor the wait.

        Raises:
            DiskStalled: this or earlier work hangs. If that was known at the call, `work` never runs.
        """
        if self._is_stalled:
            raise DiskStalled(self._reason)
        job: _Job[T] = _Job()
        self._awaited[job] = None
        trio.lowlevel.spawn_system_task(self._run_job, work, job, context=contextvars.copy_context())
        with trio.CancelScope(shield=True):
            await job.ended.wait()
        if job.error is not None:
            raise job.error
        return cast(T, job.result)

    async def _run_job[T](self, work: Callable[[], Awaitable[T]], job: _Job[T]) -> None:
        with trio.CancelScope(shield=True):
            async with self.lock:
                try:
                    job.result = await run_watched(work, self._declare_stall)
                except BaseException as error:  # the caller raises it; in a system task it would end the event loop
                    if job in self._awaited:
                        job.error = error
                    elif not isinstance(error, StoreError):
                        _log.error("an overdue write has failed", exc_info=error)
                finally:
                    self._is_stalled = False
                    self._awaited.pop(job, None)
                    job.ended.set()

    def _declare_stall(self) -> None:
        self._is_stalled = True
        for job in self._awaited:
            job.error = DiskStalled(self._reason)
            job.ended.set()
        self._awaited.clear()
        self._on_stall(self._reason)
