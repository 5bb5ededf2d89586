"""The totals of a campaign: counts per scenario, the first violations, and a digest of all results."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from hashlib import blake2b

from shoal.simulations.result import Result
from shoal.simulations.scenario import Scenario

SHOWN_MAX = 20
"""The number of failed runs, and of vacuous runs, to show. More would push the table off the screen."""


@dataclass(slots=True)
class ScenarioTally:
    """The totals for one scenario in one message mode."""

    scenario: Scenario
    encode: bool
    runs: int = 0
    violated: int = 0
    """Runs with at least one violation."""
    vacuous: int = 0
    """Passing runs that never exercised what the scenario is meant to test."""
    counts: Counter[str] = field(default_factory=Counter)
    virtual_s: float = 0.0
    wall_s: float = 0.0
    events: int = 0
    first_found_s: list[float] = field(default_factory=list)
    """For each run in which a member died, the time until the first observer declared it failed."""
    all_found_s: list[float] = field(default_factory=list)
    """For the same runs, the time until the last observer did."""

    def add(self, result: Result) -> None:
        """Add a run."""
        self.runs += 1
        self.violated += bool(result.violations)
        self.vacuous += bool(self.unreached(result))
        self.counts.update(result.counts)
        self.virtual_s += result.virtual_s
        self.wall_s += result.wall_s
        self.events += result.events
        after = [detection.after_s for detection in result.detections]
        if after:
            self.first_found_s.append(min(after))
            self.all_found_s.append(max(after))

    @property
    def reached(self) -> dict[str, int]:
        """The totals of the counters that every run of the scenario must reach."""
        return {name: self.counts[name] for name in self.scenario.reached}

    def unreached(self, result: Result) -> tuple[str, ...]:
        """Return the counters in `Scenario.reached` that stayed at 0. Runs with violations are exempt."""
        if result.violations:
            return ()
        return tuple(name for name in self.scenario.reached if not result.counts.get(name))


class Tally:
    """The totals for all scenarios."""

    def __init__(self, scenarios: Sequence[Scenario]) -> None:
        self._scenarios = {scenario.name: scenario for scenario in scenarios}
        self.rows: dict[tuple[str, bool], ScenarioTally] = {}
        """Keyed by scenario and message mode, in order of first appearance."""
        self.shown: list[Result] = []
        """The first runs with violations."""
        self.vacuous_shown: list[tuple[Result, tuple[str, ...]]] = []
        """The first vacuous runs, and what each did not reach."""
        self._hash = blake2b(digest_size=16)

    def add(self, result: Result) -> None:
        """Add a run. Runs must be added in campaign order."""
        key = (result.scenario, result.encode)
        row = self.rows.get(key)
        if row is None:
            row = self.rows[key] = ScenarioTally(self._scenarios[result.scenario], result.encode)
        row.add(result)
        if result.violations and len(self.shown) < SHOWN_MAX:
            self.shown.append(result)
        if (unreached := row.unreached(result)) and len(self.vacuous_shown) < SHOWN_MAX:
            self.vacuous_shown.append((result, unreached))
        sealed = " sealed" if result.encode else ""
        line = f"{result.scenario} {result.seed} {result.nodes} {result.digest} {len(result.violations)}{sealed}\n"
        self._hash.update(line.encode())

    @property
    def runs(self) -> int:
        """Runs so far."""
        return sum(row.runs for row in self.rows.values())

    @property
    def violated(self) -> int:
        """Runs with violations so far."""
        return sum(row.violated for row in self.rows.values())

    @property
    def vacuous(self) -> int:
        """Vacuous runs so far."""
        return sum(row.vacuous for row in self.rows.values())

    @property
    def digest(self) -> str:
        """A hash of all run digests in order, as 32 hex digits. It is the same on every machine."""
        return self._hash.hexdigest()
