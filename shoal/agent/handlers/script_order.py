"""One order for the member events of all Serf-style scripts, which often edit the same file.

Each script still has its own queue. Runs enter that queue and this order together, so the two cannot deadlock.
"""

from collections import deque

import msgspec
import trio

from shoal.agent.handlers.event import HandlerEvent


class Run(msgspec.Struct, frozen=True, eq=False):
    """A queued run of a script."""

    event: HandlerEvent
    is_ordered: bool = False


class RunOrder:
    """The unfinished ordered runs, oldest first. The scripts' queue sizes bound it."""

    def __init__(self) -> None:
        self._runs: deque[tuple[Run, trio.lowlevel.ParkingLot]] = deque()

    def add(self, run: Run, waiters: trio.lowlevel.ParkingLot) -> None:
        """Append a run if it is ordered. `waiters` are woken when it may start."""
        if run.is_ordered:
            self._runs.append((run, waiters))

    def may_start(self, run: Run) -> bool:
        """Return whether all runs that must precede this one have finished."""
        return not run.is_ordered or self._runs[0][0] is run

    def remove(self, *runs: Run) -> None:
        """Remove runs that have finished or were discarded."""
        if removed := {run for run in runs if run.is_ordered}:
            self._runs = deque(entry for entry in self._runs if entry[0] not in removed)
            if self._runs:
                self._runs[0][1].unpark_all()
