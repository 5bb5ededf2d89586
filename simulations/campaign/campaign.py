"""A campaign: which runs it has, and its results written down as they come."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import islice
from typing import BinaryIO

import msgspec

from shoal.protocol.error import InvalidRequest
from shoal.simulations.campaign.pool import InProcessPool, Pool, stream_results
from shoal.simulations.campaign.tally import Tally
from shoal.simulations.campaign.trial import Trial, run_trial
from shoal.simulations.result import Result
from shoal.simulations.scenario import Scenario


@dataclass(frozen=True, slots=True)
class Campaign:
    """Each of some scenarios with each of some seeds, with messages as objects, sealed, or both ways."""

    scenarios: Sequence[Scenario]
    seeds: Sequence[int]
    encode: bool | None = None
    """True for sealed messages alone, False for objects alone, None for a run of each."""
    keep_timelines: bool = False
    nodes: int | None = None
    """For every run; None where each draws its own."""

    @property
    def size(self) -> int:
        """How many runs it has."""
        return len(self.seeds) * sum(len(self.ways(scenario)) for scenario in self.scenarios)

    def ways(self, scenario: Scenario) -> tuple[bool, ...]:
        """Return how a scenario's messages travel in the runs of one seed: False as objects, True sealed."""
        if scenario.needs_seals:
            return (True,)
        return (False, True) if self.encode is None else (self.encode,)

    def trials(self) -> Iterator[Trial]:
        """Return its runs: all scenarios with the first seed, then with the next, so that none waits for long."""
        for seed in self.seeds:
            for scenario in self.scenarios:
                nodes = scenario.size(seed) if self.nodes is None else self.nodes
                for encode in self.ways(scenario):
                    yield Trial(scenario.name, seed, nodes, encode, self.keep_timelines)

    def add_done(self, results: Iterable[Result], tally: Tally) -> int:
        """Add the results of an earlier process, which was cut off; return how many there are.

        The last that held is run once more, for its digest shows whether the code is still the same.

        Raises:
            InvalidRequest: they are not the first of this campaign, or of other code.
        """
        count, last = 0, None
        for count, (result, trial) in enumerate(zip(results, self.trials(), strict=False), 1):
            if (result.scenario, result.seed, result.encode) != (trial.scenario, trial.seed, trial.encode):
                raise InvalidRequest(f"run {count} there is {result.command!r}, and here {trial.command!r}")
            tally.add(result)
            if not result.violations:
                last = result, trial
        if last is not None and run_trial(last[1]).digest != last[0].digest:
            raise InvalidRequest(f"the results are from different code: {last[0].command!r} now has another digest")
        return count

    def carry_out(self, pool: Pool, tally: Tally, out: BinaryIO | None = None, done: int = 0) -> Iterator[Result]:
        """Return each result, in order, once it is in the tally and written to `out` as a line of JSON.

        The first `done` runs are left out.

        Raises:
            InvalidRequest: `out` cannot be written.
        """
        encoder = msgspec.json.Encoder()
        for result in stream_results(pool, islice(self.trials(), done, None)):
            tally.add(result)
            if out is not None:
                _write_line(out, encoder.encode(result))
            yield result


def _write_line(out: BinaryIO, line: bytes) -> None:
    """Write a result so that it is there whatever happens next."""
    try:
        out.write(line + b"\n")
        out.flush()
    except OSError as error:
        raise InvalidRequest(f"the results cannot be written: {error.strerror}") from None


def open_pool(jobs: int, scheduler: str = "") -> AbstractContextManager[Pool]:
    """Return what computes: a Dask cluster where there is a scheduler, else processes, with 0 jobs this one.

    Raises:
        InvalidRequest: the scheduler cannot be used.
    """
    if scheduler:
        from shoal.simulations.campaign.dask_pool import DaskPool

        return DaskPool(scheduler)
    if jobs == 0:
        return InProcessPool()
    from shoal.simulations.campaign.process_pool import ProcessPool

    return ProcessPool(jobs)
