"""Run trials in local worker processes. If a worker dies, each trial in flight is retried in isolation."""

import gc
import re
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager
from importlib import import_module
from typing import Any

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign.pool import Placed
from shoal.simulations.campaign.trial import LOST, Trial, failed_result, run_trial
from shoal.simulations.result import Result

MISSING = "worker processes need loky: pip install loky, or use --jobs 0"
HANDED_OUT_PER_WORKER = 3
"""One running, one queued to keep the worker busy, and a spare for while this process writes results."""
EXITS = re.compile(r"\{(\w+)")
"""Matches the exit status in loky's message: "... exit codes of the workers are {SIGKILL(-9)}"."""
ALLOCATIONS = 50_000
"""Allocations between garbage collections. At the default of 700, collection takes a tenth of a run's time."""
IDLE_S = 60.0
"""Idle workers exit after this time, so that none is left behind if the campaign is killed."""
FEEDER_WAIT_S = 5.0


class ProcessPool:
    """Runs trials in loky worker processes."""

    def __init__(self, jobs: int) -> None:
        """Create the pool. Workers start on first use.

        Raises:
            InvalidRequest: loky is not installed.
        """
        try:
            self._loky: Any = import_module("loky")  # untyped and optional
        except ImportError:
            raise InvalidRequest(MISSING) from None
        self._jobs = jobs
        self._executor = self._open(jobs)
        self._trials: dict[Future[Result], tuple[int, Trial]] = {}

    def _open(self, jobs: int) -> Any:
        return self._loky.ProcessPoolExecutor(jobs, timeout=IDLE_S, initializer=_collect_rarely)

    @property
    def in_flight_max(self) -> int:
        """A few runs per worker."""
        return self._jobs * HANDED_OUT_PER_WORKER

    def __enter__(self) -> ProcessPool:
        return self

    def __exit__(self, *_: object) -> None:
        """Stop the workers, even in the middle of a run."""
        self._executor.shutdown(kill_workers=True)
        # loky does not join this daemon thread, which releases the queue's semaphores as it ends. If the interpreter
        # exits in the middle of that, the resource tracker reports them as leaked.
        for thread in threading.enumerate():
            if thread.name == "QueueFeederThread":
                thread.join(FEEDER_WAIT_S)

    def submit(self, place: int, trial: Trial) -> None:
        """Submit a trial. If a worker has died meanwhile, the trial is retried along with those in flight."""
        future: Future[Result]
        try:
            with _interrupts_blocked():
                future = self._executor.submit(run_trial, trial)
        except self._loky.process_executor.BrokenProcessPool as error:
            future = Future()
            future.set_exception(error)
        self._trials[future] = place, trial

    def collect(self) -> list[Placed]:
        """Wait for at least one result, or for all of them if a worker died."""
        done = wait(self._trials, return_when=FIRST_COMPLETED).done
        if any(isinstance(future.exception(), self._loky.process_executor.BrokenProcessPool) for future in done):
            return self._collect_broken()
        return [(self._trials.pop(future)[0], future.result()) for future in done]

    def _collect_broken(self) -> list[Placed]:
        """Return the results of all submitted trials, retrying the unfinished ones, and replace the workers."""
        trials, self._trials = self._trials, {}
        self._executor.shutdown(kill_workers=True)
        placed = [
            (place, self._run_alone(trial) if future.exception() else future.result())
            for future, (place, trial) in trials.items()
        ]
        self._executor = self._open(self._jobs)
        return placed

    def _run_alone(self, trial: Trial) -> Result:
        """Run a trial in a dedicated process. The result is LOST if that process also dies."""
        executor = self._open(1)
        try:
            with _interrupts_blocked():
                future: Future[Result] = executor.submit(run_trial, trial)
            return future.result()
        except self._loky.process_executor.BrokenProcessPool as error:
            exits = EXITS.search(str(error))
            return failed_result(trial, LOST, f"the worker process died ({exits[1] if exits else 'cause unknown'})")
        finally:
            executor.shutdown(kill_workers=True)


def _collect_rarely() -> None:
    gc.set_threshold(ALLOCATIONS, 10, 10)


@contextmanager
def _interrupts_blocked() -> Iterator[None]:
    """Make the workers started in this block ignore Ctrl-C. The main process handles it and stops them."""
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
