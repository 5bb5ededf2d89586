"""The interface of a trial executor, and the reordering of its results."""

from collections.abc import Iterable, Iterator
from typing import Protocol

from shoal.simulations.campaign.trial import Trial, run_trial
from shoal.simulations.result import Result

AHEAD_FACTOR = 16
"""How far the campaign may run ahead of its oldest unfinished trial, as a multiple of the trials in flight. The results
are buffered in memory, so that the results file is in trial order wherever the trials ran."""

Placed = tuple[int, Result]
"""A trial's index in the campaign, and its result."""


class Pool(Protocol):
    """An executor of trials."""

    @property
    def in_flight_max(self) -> int:
        """How many trials may be submitted and not yet collected."""

    def submit(self, place: int, trial: Trial) -> None:
        """Submit a trial."""

    def collect(self) -> list[Placed]:
        """Wait until at least one submitted trial is done; return all that are."""


class InProcessPool:
    """Runs trials sequentially in this process."""

    in_flight_max = 1

    def __init__(self) -> None:
        self._waiting: list[tuple[int, Trial]] = []

    def __enter__(self) -> InProcessPool:
        return self

    def __exit__(self, *_: object) -> None:
        """Do nothing."""

    def submit(self, place: int, trial: Trial) -> None:
        """Queue the trial until `collect` is called."""
        self._waiting.append((place, trial))

    def collect(self) -> list[Placed]:
        """Run the queued trials."""
        done = [(place, run_trial(trial)) for place, trial in self._waiting]
        self._waiting.clear()
        return done


def stream_results(pool: Pool, trials: Iterable[Trial]) -> Iterator[Result]:
    """Yield the results in trial order, each as soon as it and its predecessors are done."""
    following = enumerate(trials)
    ready: dict[int, Result] = {}
    in_flight = submitted = given = 0
    more = True
    while True:
        while more and in_flight < pool.in_flight_max and submitted - given < pool.in_flight_max * AHEAD_FACTOR:
            placed = next(following, None)
            if placed is None:
                more = False
                break
            pool.submit(*placed)
            in_flight, submitted = in_flight + 1, submitted + 1
        if in_flight:
            for place, result in pool.collect():
                ready[place] = result
                in_flight -= 1
        while given in ready:
            yield ready.pop(given)
            given += 1
        if not more and given == submitted:
            return
