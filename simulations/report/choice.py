"""Choose the run to show in detail."""

from collections.abc import Sequence
from dataclasses import dataclass

from shoal.protocol.error import InvalidRequest
from shoal.simulations.result import Result


@dataclass(frozen=True, slots=True)
class Choice:
    """The chosen run, and the reason for choosing it."""

    run: Result
    reason: str


def find_run(results: Sequence[Result], scenario: str, seed: int) -> Choice:
    """Return the run of a scenario and seed.

    Raises:
        InvalidRequest: no run matches.
    """
    for run in results:
        if (run.scenario, run.seed) == (scenario, seed):
            return Choice(run, "the requested run")
    raise InvalidRequest(f"no run of {scenario} with seed {seed} among the {len(results):,} results")


def choose_run(results: Sequence[Result]) -> Choice:
    """Choose the first run with a violation, or else the one with the busiest timeline.

    Timelines are ranked by the number of event kinds, then by the number of events other than joins, of which every run
    has hundreds. The first run wins a tie. `results` must not be empty.
    """
    for run in results:
        if run.violations:
            return Choice(run, "the first run with a violation")
    reason = "no run has a violation; this one has the busiest timeline" if len(results) > 1 else "the only run"
    return Choice(max(results, key=_richness), reason)


def _richness(run: Result) -> tuple[int, int]:
    kinds = [moment.kind for moment in run.timeline]
    return len(set(kinds)), len(kinds) - kinds.count("member-join")
