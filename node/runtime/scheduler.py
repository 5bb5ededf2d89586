"""Shares the event loop between the failure detector and work done for clients.

The engine runs on the same thread as HTTP requests and health checks. Trio runs every ready task before it polls
sockets and timers again, so a ping waits for all the work in the current loop iteration, and a node that acks too late
is suspected. The scheduler enforces four rules:

1. **An iteration has a time budget.** A task calls `yield_if_busy` before it does work for a client. Once the iteration
   has run for `BUDGET_S`, such tasks queue for a later one. Clients with a token have a queue of their own, so a flood
   without one cannot starve them. The engine never queues.
2. **Long work is resumable.** Work that grows with the cluster is a job: a generator that yields after each entry
   (`Steps`). `run_job` runs it for `SLICE_S` per iteration. Jobs that need several slices run one at a time, which also
   bounds their memory.
3. **Jobs get at most half of the time.** A state sync takes many iterations, so short iterations are not enough. Time
   spent in jobs is repaid by an equally long pause, during which jobs queue in arrival order. Health probes and writes
   are not jobs, and never wait in that queue.
4. **Expensive results are rebuilt less often.** A client that watches a large, frequently changing result would keep
   the node rebuilding it. `Backoff` limits each such result to a tenth of the time.

Rules 1 and 2 bound how long a ping waits, so they measure elapsed time. Rules 3 and 4 charge a job only for the CPU
time of its own slices: on a busy host, elapsed time would make every small result look expensive.

There is one scheduler per Trio run, shared by all nodes and listeners in it. Times are seconds on Trio's clock.
"""

import heapq
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Hashable, Iterable, Sequence
from contextlib import asynccontextmanager
from contextvars import ContextVar
from math import inf
from time import thread_time
from types import GeneratorType
from typing import Any, Final, cast

import msgspec
import trio

from shoal.protocol.bounded import put_bounded

BUDGET_S: Final = 0.05
"""An iteration admits no more work after this long. The goal is 100 ms, a tenth of the probe interval."""
SLICE_S: Final = 0.02
"""An iteration takes at most `BUDGET_S` and two slices."""
POLLING_MAX: Final = 32
"""Queued tasks that check for remaining budget in every iteration. Those behind them sleep."""
DEBT_ALLOWED_S: Final = 0.05
"""Job time that needs no pause yet. Small responses never add up to it: sending one takes longer than building it."""
DEBT_MAX_S: Final = 2.0
"""The longest pause. The largest listing takes about this long."""

EXPENSIVE_S: Final = 0.1
"""A result that takes more CPU time to build is subject to `Backoff`."""
BACKOFF_FACTOR: Final = 9
BACKOFF_MAX_S: Final = 20.0
BACKOFF_KEYS_MAX: Final = 256

SORT_BATCH: Final = 1_024
"""Entries sorted in one step: a few milliseconds if the key is a hash or a distance."""


type Steps[T] = Generator[None, None, T]
"""A job that returns a `T`. Each step handles one entry or one node's entries, or scans the members cheaply.

The node's state can change at every `yield`. Read a result's index before the first step, and read values that must be
consistent with each other in the same step.
"""


type Trigger = Callable[[], Awaitable[object]]
"""Returns when something has happened, such as a client's disconnect."""


has_precedence: ContextVar[Callable[[], bool]] = ContextVar("has_precedence", default=lambda: False)
"""Returns whether the current task works for a client with a token."""


class Abandoned(Exception):
    """A job was dropped from the queue because its client has gone."""


class _QueuedJob(msgspec.Struct, eq=False):
    start: Callable[[Any], Any]
    argument: Any
    has_started: bool = False
    result: Any = None
    error: Exception | None = None
    done: trio.Event = msgspec.field(default_factory=trio.Event)

    def suspend(self, steps: Steps[Any]) -> None:
        self.start = iter
        self.argument = steps
        self.has_started = True


class _Scheduler(trio.abc.Instrument):
    def __init__(self) -> None:
        clock = trio.lowlevel.current_clock()
        self._now = clock.current_time
        is_real_time = type(clock).__name__ == "SystemClock"  # Trio does not export the class
        self._cpu_time = thread_time if is_real_time else self._now
        """On a virtual clock, work costs only the virtual time that it takes, so simulations are deterministic."""
        self._slice_end_cpu_s = 0.0
        self._cpu_outside_jobs_s = 0.0
        self._iteration_start = self._now()
        self._polling_slots = {precedence: trio.Semaphore(POLLING_MAX) for precedence in (False, True)}
        self._waiting: OrderedDict[trio.lowlevel.Task, None] = OrderedDict()
        """The tasks that wait for budget, in arrival order. Trio may wake those that get a slot in another order."""
        self._has_head_run = False
        """The head of the queue runs in every iteration, even one that is over budget, so nobody starves."""
        self._jobs: OrderedDict[_QueuedJob, None] = OrderedDict()
        """Unfinished jobs in arrival order. Only the first can have started."""
        self._is_draining = False
        self._debt_repaid_at = -inf

    def after_io_wait(self, timeout: float) -> None:
        del timeout
        self._iteration_start = self._now()
        self._has_head_run = False

    def job_time(self) -> float:
        """Return the CPU seconds that all jobs have used. Call it from a job; no other runs until that one ends."""
        return self._cpu_time() - self._cpu_outside_jobs_s

    def is_over_budget(self) -> bool:
        return self._now() - self._iteration_start > BUDGET_S

    async def wait_for_budget(self, *, may_overtake: bool) -> None:
        task = trio.lowlevel.current_task()
        self._waiting[task] = None
        try:
            async with self._polling_slots[has_precedence.get()()]:
                await trio.lowlevel.checkpoint()
                while not self._may_run(task, may_overtake):
                    await trio.lowlevel.checkpoint()
                self._has_head_run |= self._is_head(task)
        finally:
            del self._waiting[task]

    def _is_head(self, task: trio.lowlevel.Task) -> bool:
        return next(iter(self._waiting)) is task

    def _may_run(self, task: trio.lowlevel.Task, may_overtake: bool) -> bool:
        if self._is_head(task):
            return not (self.is_over_budget() and self._has_head_run)
        return may_overtake and not self.is_over_budget()

    async def run_job[A, T](self, start: Callable[[A], T | Steps[T]], argument: A, abandon: Trigger) -> T:
        now = self._now()
        if self._is_draining or now < self._debt_repaid_at - DEBT_ALLOWED_S:
            job = _QueuedJob(start, argument)
        else:
            result = self._run_slice(now, start, argument)
            if not isinstance(result, GeneratorType):
                return result  # type: ignore[return-value]
            job = _QueuedJob(start, argument)
            job.suspend(result)
        await self._enqueue(job, abandon)
        await yield_if_busy()  # many cheap jobs finish together
        if job.error is not None:
            raise job.error
        return cast(T, job.result)

    async def _enqueue(self, job: _QueuedJob, abandon: Trigger) -> None:
        self._jobs[job] = None
        if not self._is_draining:
            self._is_draining = True
            trio.lowlevel.spawn_system_task(self._drain)
        try:
            async with cancel_when(abandon):
                await job.done.wait()
            if not (job.has_started or job.done.is_set()):
                raise Abandoned
            await job.done.wait()
        finally:
            self._jobs.pop(job, None)

    async def _drain(self) -> None:
        """Run the queued jobs. One task runs them all, so that a backlog of cheap jobs clears in a single iteration."""
        has_precedence.set(lambda: True)  # or every job would wait for a whole round of a flood
        while self._jobs:
            job = next(iter(self._jobs))
            if job.has_started:
                await yield_now()
            elif self._now() < (resume_at := self._debt_repaid_at - DEBT_ALLOWED_S):
                await trio.sleep_until(resume_at)
            await yield_if_busy()
            if job not in self._jobs:  # abandoned or cancelled in the meantime
                continue
            try:
                job.result = self._run_slice(self._now(), job.start, job.argument)
            except Exception as error:
                job.result, job.error = None, error
            if isinstance(job.result, GeneratorType):
                job.suspend(job.result)
            else:
                del self._jobs[job]
                job.done.set()
        self._is_draining = False

    def _run_slice[A, T](self, began: float, start: Callable[[A], T | Steps[T]], argument: A) -> T | Steps[T]:
        """Run at least one step. Return the job's result, or the job if it has not finished."""
        now = self._now
        began_cpu_s = self._cpu_time()
        self._cpu_outside_jobs_s += began_cpu_s - self._slice_end_cpu_s
        try:
            job = start(argument)
            if isinstance(job, GeneratorType):
                deadline = began + SLICE_S
                try:
                    next(job)
                    while now() < deadline:
                        next(job)
                except StopIteration as end:
                    return end.value  # type: ignore[no-any-return]
            return job
        finally:
            self._slice_end_cpu_s = self._cpu_time()
            cost_s = self._slice_end_cpu_s - began_cpu_s
            debt_s = max(0.0, self._debt_repaid_at - began) + cost_s
            self._debt_repaid_at = now() + min(debt_s, DEBT_MAX_S)


_current: trio.lowlevel.RunVar[_Scheduler | None] = trio.lowlevel.RunVar("shoal-scheduler", default=None)


def _install() -> _Scheduler:
    scheduler = _Scheduler()
    _current.set(scheduler)
    trio.lowlevel.add_instrument(scheduler)
    return scheduler


async def yield_if_busy() -> None:
    """Wait for a later loop iteration if this one is over budget. Otherwise this is not a checkpoint."""
    scheduler = _current.get() or _install()
    if scheduler.is_over_budget():
        await scheduler.wait_for_budget(may_overtake=True)


async def yield_now() -> None:
    """Wait for a later loop iteration that has budget left."""
    await trio.lowlevel.checkpoint()
    await yield_if_busy()


async def wait_for_backlog() -> None:
    """Wait until the tasks now waiting for budget have run. Call it before timing out a client that may be queued."""
    await (_current.get() or _install()).wait_for_budget(may_overtake=False)


def run_job[A, T](
    start: Callable[[A], T | Steps[T]], argument: A, abandon: Trigger = trio.sleep_forever
) -> Awaitable[T]:
    """Call `start(argument)` once jobs may run, and return its result. If it returns steps, run them to the end.

    Raises:
        Abandoned: `abandon` returned while the job was queued. Without this, clients that time out and retry would fill
            the queue with work that nobody is waiting for.
    """
    return (_current.get() or _install()).run_job(start, argument, abandon)


@asynccontextmanager
async def cancel_when(trigger: Trigger) -> AsyncIterator[None]:
    """Cancel the block, without an error, when `trigger` returns."""

    async def watch() -> None:
        await trigger()
        nursery.cancel_scope.cancel()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        yield
        nursery.cancel_scope.cancel()


class Backoff:
    """Tracks results that were expensive to build, and tells watchers how long to wait for the next version."""

    def __init__(self) -> None:
        self._expensive: OrderedDict[Hashable, tuple[object, float]] = OrderedDict()
        """For each key, the version built last and the end of its backoff."""

    def remaining_s(self, key: Hashable, version: object) -> float:
        """Return how long to wait before building this version; zero or less if it may be built now."""
        built, until = self._expensive.get(key, (version, 0.0))
        return 0.0 if built == version else until - trio.current_time()

    def measure[T](self, key: Hashable, version: object, steps: Steps[T]) -> Steps[T]:
        """Run the steps as part of a job, and extend the key's backoff if they were expensive."""
        scheduler = _current.get() or _install()
        began = scheduler.job_time()
        result = yield from steps
        cost_s = scheduler.job_time() - began
        if cost_s > EXPENSIVE_S:
            now = trio.current_time()
            _, until = self._expensive.pop(key, (version, now))
            until = max(until, now) + BACKOFF_FACTOR * cost_s
            put_bounded(self._expensive, key, (version, min(until, now + BACKOFF_MAX_S)), BACKOFF_KEYS_MAX)
        return result


def gather[T](items: Iterable[T], keep: Callable[[T], object] | None = None) -> Steps[list[T]]:
    """Collect the items that `keep` selects, one per step."""
    kept: list[T] = []
    for item in items:
        if keep is None or keep(item):
            kept.append(item)
        yield
    return kept


def sort[T](items: Sequence[T], key: Callable[[T], Any] | None = None) -> Steps[list[T]]:
    """Like `sorted`, in steps."""
    runs: list[list[Any]] = []
    for begin in range(0, len(items), SORT_BATCH):
        runs.append(list(items[begin : begin + SORT_BATCH]))
        runs[-1].sort(key=key)
        yield
    return runs[0] if len(runs) == 1 else (yield from gather(heapq.merge(*runs, key=key)))


class ScheduledStream(trio.abc.Stream):
    """A stream that delivers received bytes only when there is budget, so that the TLS layer above it is scheduled."""

    def __init__(self, stream: trio.abc.Stream) -> None:
        self._stream = stream

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Receive bytes, then wait for budget."""
        data = bytes(await self._stream.receive_some(max_bytes))
        with trio.CancelScope(shield=True):  # cancellation would lose the data
            await yield_if_busy()
        return data

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        """Send at once: the data is already encrypted."""
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        """Wait for space in the send buffer."""
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        """Close the underlying stream."""
        await self._stream.aclose()
