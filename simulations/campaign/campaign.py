"""Enumerate the runs of a campaign, and save their results as they arrive."""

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
lazy from shoal.simulations.campaign.dask_pool import DaskPool
lazy from shoal.simulations.campaign.process_pool import ProcessPool


@dataclass(frozen=True, slots=True)
class Campaign:
    """Every combination of the given scenarios and seeds, with messages passed as objects, sealed, or both."""

    scenarios: Sequence[Scenario]
    seeds: Sequence[int]
    encode: bool | None = None
    """True for sealed messages only, False for objects only, None for one run of each."""
    keep_timelines: bool = False
    nodes: int | None = None
    """The cluster size of every run, or None to let each seed choose."""

    @property
    def size(self) -> int:
        """The number of runs."""
        return len(self.seeds) * sum(len(self.ways(scenario)) for scenario in self.scenarios)

    def ways(self, scenario: Scenario) -> tuple[bool, ...]:
        """Return the message modes to run a scenario in: False for objects, True for sealed."""
        if scenario.needs_seals:
            return (True,)
        return (False, True) if self.encode is None else (self.encode,)

    def trials(self) -> Iterator[Trial]:
        """Yield the runs seed by seed, so that every scenario is exercised early."""
        for seed in self.seeds:
            for scenario in self.scenarios:
                nodes = scenario.size(seed) if self.nodes is None else self.nodes
                for encode in self.ways(scenario):
                    yield Trial(scenario.name, seed, nodes, encode, self.keep_timelines)

    def add_done(self, results: Iterable[Result], tally: Tally) -> int:
        """Add the results of an interrupted campaign, and return their number.

        The last passing run is repeated, because its digest shows whether the code has changed.

        Raises:
            InvalidRequest: the results are not a prefix of this campaign, or come from different code.
        """
        count, last = 0, None
        for count, (result, trial) in enumerate(zip(results, self.trials(), strict=False), 1):
            if (result.scenario, result.seed, result.encode) != (trial.scenario, trial.seed, trial.encode):
                raise InvalidRequest(f"run {count} is {result.command!r}, expected {trial.command!r}")
            tally.add(result)
            if not result.violations:
                last = result, trial
        if last is not None and run_trial(last[1]).digest != last[0].digest:
            raise InvalidRequest(f"the results are from different code: the digest of {last[0].command!r} has changed")
        return count

    def carry_out(self, pool: Pool, tally: Tally, out: BinaryIO | None = None, done: int = 0) -> Iterator[Result]:
        """Yield each result in order, after adding it to the tally and writing it to `out` as a line of JSON.

        The first `done` runs are skipped.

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
    """Write and flush a result, so that it survives an interruption."""
    try:
        out.write(line + b"\n")
        out.flush()
    except OSError as error:
        raise InvalidRequest(f"the results cannot be written: {error.strerror}") from None


def open_pool(jobs: int, scheduler: str = "") -> AbstractContextManager[Pool]:
    """Return a Dask pool if a scheduler is given, and otherwise a local pool. 0 jobs runs in this process.

    Raises:
        InvalidRequest: the scheduler cannot be used.
    """
    if scheduler:
        return DaskPool(scheduler)
    if jobs == 0:
        return InProcessPool()
    return ProcessPool(jobs)
