"""A scenario generates a plan from a seed, and states what must hold for the run."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Literal

from shoal.protocol.error import InvalidRequest
from shoal.simulations.agent_settings import ENGINE_FIELDS, read_agent_setting
from shoal.simulations.checkers.false_positives import FalsePositivePolicy
from shoal.simulations.faults import AnyFault
from shoal.simulations.plan import Beginning, Plan, Planned
from shoal.simulations.run import Run


class Draft:
    """A plan under construction. All randomness comes from `rng`, seeded by the scenario's name and the seed."""

    def __init__(self, scenario: str, seed: int, nodes: int, options: dict[str, str]) -> None:
        self.rng = Random(f"{scenario} {seed}")
        self.scenario, self.seed, self.nodes, self.options = scenario, seed, nodes, options
        self.profile: Literal["lan", "wan", "local"] = "lan"
        self.settings: dict[str, float | int | bool] = {}
        self.beginning: Beginning = "joined"
        self.encode = False
        self.drift = 0.0
        self.uptime_s = 0.0
        self.typical_s, self.longest_s = 0.0008, 0.02
        self.lasts_s = 60.0
        self._faults: list[Planned] = []
        self._used: set[str] = set()

    def at(self, at: float, fault: AnyFault) -> None:
        """Add a fault at a time in virtual seconds after setup."""
        self._faults.append(Planned(at, fault))

    def choose(self, count: int, *without: int) -> tuple[int, ...]:
        """Sample up to `count` distinct nodes."""
        others = [index for index in range(self.nodes) if index not in without]
        return tuple(self.rng.sample(others, min(count, len(others))))

    def one(self, *without: int) -> int:
        """Pick a random node."""
        return self.choose(1, *without)[0]

    def between(self, low: float, high: float) -> float:
        """Pick a random number, rounded to three decimals to keep commands and timelines readable."""
        return round(low + (high - low) * self.rng.random(), 3)

    def option(self, name: str, drawn: float) -> float:
        """Return the value of `--set name=number`, or `drawn` if it is not set.

        Raises:
            InvalidRequest: not a number.
        """
        self._used.add(name)
        try:
            return float(self.options.get(name, drawn))
        except ValueError:
            raise InvalidRequest(f"{name} must be a number, not {self.options[name]!r}") from None

    def choice(self, name: str, drawn: str, allowed: Iterable[str]) -> str:
        """Return the value of `--set name=value`, or `drawn` if it is not set.

        Raises:
            InvalidRequest: the value is not allowed.
        """
        self._used.add(name)
        word, known = self.options.get(name, drawn), sorted(allowed)
        if word not in known:
            raise InvalidRequest(f"{name} must be one of {', '.join(known)}, not {word!r}")
        return word

    def finish(self) -> Plan:
        """Return the plan.

        Raises:
            InvalidRequest: an option that neither the scenario nor the agent has, or an invalid setting.
        """
        for name in sorted(set(self.options) - self._used):
            changes = read_agent_setting(name, self.options[name])
            if not changes:
                known = ", ".join([*sorted(self._used), *ENGINE_FIELDS])
                raise InvalidRequest(f"{self.scenario} has no option {name!r}; available options: {known}")
            self.profile = changes.pop("profile", self.profile)
            self.settings |= changes
        return Plan(
            scenario=self.scenario,
            seed=self.seed,
            nodes=self.nodes,
            profile=self.profile,
            settings=self.settings,
            options=self.options,
            beginning=self.beginning,
            encode=self.encode,
            typical_s=self.typical_s,
            longest_s=self.longest_s,
            drift=self.drift,
            uptime_s=self.uptime_s,
            faults=tuple(sorted(self._faults, key=lambda planned: planned.at)),
            lasts_s=self.lasts_s,
        )


@dataclass(frozen=True, slots=True)
class Scenario:
    """A family of runs that exercises one kind of failure."""

    name: str
    summary: str
    promises: tuple[str, ...]
    """What must hold in addition to the laws."""
    draw: Callable[[Draft], None]
    false_positives: FalsePositivePolicy = FalsePositivePolicy.UNHARMED
    sizes: tuple[int, int] = (5, 30)
    """The minimum and maximum cluster size in a campaign."""
    reached: tuple[str, ...] = ()
    """Coverage counters that every plan must drive above 0. Otherwise the run proves nothing."""
    judge: Callable[[Run], Iterator[str]] | None = None
    """Checks a finished run, and yields a message for each broken promise."""
    options: dict[str, str] = field(default_factory=dict)
    """The options that `--set` accepts, with their descriptions."""
    needs_seals: bool = False
    """Whether the scenario is meaningful only with encryption, and so always uses the sealed transport."""

    def plan(self, seed: int, nodes: int, options: dict[str, str] | None = None) -> Plan:
        """Generate the plan of one run.

        Raises:
            InvalidRequest: an unknown option, or too few nodes.
        """
        if nodes < 1:
            raise InvalidRequest(f"a run needs at least 1 node, not {nodes}")
        draft = Draft(self.name, seed, nodes, options or {})
        draft.encode = self.needs_seals
        self.draw(draft)
        return draft.finish()

    def size(self, seed: int) -> int:
        """Return the cluster size that a campaign uses for this seed."""
        return Random(f"{self.name} size {seed}").randint(*self.sizes)
