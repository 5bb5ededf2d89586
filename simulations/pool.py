"""Runs work on all local cores, with a progress bar on the terminal."""

from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ProcessPoolExecutor, wait
from multiprocessing import get_context

from rich.console import Console
from rich.progress import (
    BarColumn,
    MofNCompleteColumn,
    Progress,
    ProgressColumn,
    TextColumn,
    TimeElapsedColumn,
    TimeRemainingColumn,
)

from shoal.simulations.machine import core_count

IN_FLIGHT_PER_JOB = 4
"""Items in flight per worker. This keeps workers busy without pushing millions of items into the pipes."""


def compute[R, T](function: Callable[[T], R], items: Sequence[T], jobs: int | None = None) -> Iterator[tuple[int, R]]:
    """Yield (index, result) as items complete. With one job, items run in order in this process.

    `function` and the items must be picklable. An exception from the function propagates and ends the iteration.
    """
    jobs = core_count() if jobs is None else jobs
    if jobs <= 1:
        for place, item in enumerate(items):
            yield place, function(item)
        return
    with ProcessPoolExecutor(jobs, mp_context=get_context("spawn")) as pool:
        pending: dict[Future[R], int] = {}
        left = iter(enumerate(items))
        try:
            while True:
                while len(pending) < jobs * IN_FLIGHT_PER_JOB and (following := next(left, None)) is not None:
                    pending[pool.submit(function, following[1])] = following[0]
                if not pending:
                    return
                for done in wait(pending, return_when=FIRST_COMPLETED).done:
                    yield pending.pop(done), done.result()
        finally:
            pool.shutdown(wait=False, cancel_futures=True)


def compute_all[R, T](function: Callable[[T], R], items: Sequence[T], label: str, jobs: int | None = None) -> list[R]:
    """Return all results in item order, showing progress on stderr if it is a terminal."""
    results: dict[int, R] = {}
    with progress(MofNCompleteColumn()) as bar:
        task = bar.add_task(label, total=len(items))
        for place, result in compute(function, items, jobs):
            results[place] = result
            bar.advance(task)
    return [results[place] for place in range(len(items))]


BAR_WIDTH = 16
"""Leaves room for the other columns in an 80-column terminal."""


def progress(*columns: ProgressColumn) -> Progress:
    """Return a transient progress bar that is shown on stderr if it is a terminal.

    `columns` go between the bar and the times.
    """
    console = Console(stderr=True)
    return Progress(
        TextColumn("{task.description}"),
        BarColumn(BAR_WIDTH),
        *columns,
        TimeElapsedColumn(),
        TimeRemainingColumn(),
        console=console,
        transient=True,
        disable=not console.is_terminal,
    )
