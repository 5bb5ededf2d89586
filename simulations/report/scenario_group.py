"""Group runs by scenario and aggregate their measurements."""

from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from math import isfinite

from shoal.simulations.report.quantile import Spread, measure_spread
from shoal.simulations.report.wording import natural
from shoal.simulations.result import Result


def is_duration(name: str) -> bool:
    """Return whether a counter is a duration. Durations are never summed."""
    return name.endswith("_ms")


@dataclass(frozen=True, slots=True)
class ScenarioGroup:
    """All runs of one scenario."""

    scenario: str
    runs: tuple[Result, ...]

    @property
    def violations(self) -> int:
        """Count the violations of all runs."""
        return sum(len(run.violations) for run in self.runs)

    @property
    def counts(self) -> Counter[str]:
        """Sum the counters over all runs. For a duration (`..._ms`), take the maximum."""
        total: Counter[str] = Counter()
        for run in self.runs:
            for name, number in run.counts.items():
                total[name] = max(total[name], number) if is_duration(name) else total[name] + number
        return total

    @property
    def virtual_s(self) -> float:
        """Add up the virtual time."""
        return sum(run.virtual_s for run in self.runs)

    @property
    def wall_s(self) -> float:
        """Add up the wall-clock time."""
        return sum(run.wall_s for run in self.runs)


@dataclass(frozen=True, slots=True)
class DetectionTimes:
    """The failure detection times of one scenario under one profile."""

    scenario: str
    """Includes the profile if the runs used several, because wan timers are five times as long as lan timers."""
    first: tuple[float, ...]
    """One sample per dead member: the time of its first observer."""
    every: tuple[float, ...]
    """One sample per pair of dead member and observer."""
    first_spread: Spread
    every_spread: Spread


@dataclass(frozen=True, slots=True)
class SendRates:
    """Datagrams per node and virtual second, over all nodes of one scenario's runs."""

    scenario: str
    runs: int
    spread: Spread


def group_results(results: Sequence[Result]) -> list[ScenarioGroup]:
    """Group results by scenario, sorted by name."""
    by_scenario: dict[str, list[Result]] = defaultdict(list)
    for result in results:
        by_scenario[result.scenario].append(result)
    return [ScenarioGroup(name, tuple(by_scenario[name])) for name in sorted(by_scenario, key=natural)]


def gather_detections(group: ScenarioGroup) -> list[DetectionTimes]:
    """Collect a scenario's detection times by profile, omitting profiles without detections."""
    profiles = sorted({run.profile for run in group.runs})
    found = []
    for profile in profiles:
        name = group.scenario if len(profiles) == 1 else f"{group.scenario}, {profile}"
        times = _gather_times(name, [run for run in group.runs if run.profile == profile])
        found += [] if times is None else [times]
    return found


def _gather_times(name: str, runs: Sequence[Result]) -> DetectionTimes | None:
    first: list[float] = []
    every: list[float] = []
    for run in runs:
        quickest: dict[str, float] = {}
        for detection in run.detections:
            if isfinite(detection.after_s):
                every.append(detection.after_s)
                quickest[detection.subject] = min(detection.after_s, quickest.get(detection.subject, detection.after_s))
        first.extend(quickest.values())
    first_spread, every_spread = measure_spread(first), measure_spread(every)
    if first_spread is None or every_spread is None:
        return None
    return DetectionTimes(name, tuple(first), tuple(every), first_spread, every_spread)


def gather_send_rates(group: ScenarioGroup) -> SendRates | None:
    """Collect a scenario's send rates, or return None if they were not measured."""
    measured = [run for run in group.runs if run.virtual_s > 0 and run.traffic]
    rates = [sent.datagrams / run.virtual_s for run in measured for sent in run.traffic]
    spread = measure_spread(rates)
    return None if spread is None else SendRates(group.scenario, len(measured), spread)
