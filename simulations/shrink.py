"""Minimizes a failing plan by delta debugging over its faults and their parameters.

Each candidate removes something, and is accepted if the plan still fails. Rounds repeat until one changes nothing, so
no single remaining part can be removed. See Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input"
(2002). They take subsets of one list; this also shortens the faults that remain.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from msgspec.structs import asdict, replace

from shoal.simulations.faults import AnyFault
from shoal.simulations.plan import Plan, Planned
from shoal.simulations.result import Violation

ATTEMPTS_MAX = 400
"""The default limit on runs. Each takes about 0.1 s, and more are rarely needed."""
SHORTEST_S = 0.5
"""Durations are halved down to this. Going below half a lan probe interval makes a plan no clearer."""

NUMBER = re.compile(r"\d[\d,.]*")
WORDED = ("promise", "exception")
"""Checkers that cover many properties. The message, without its numbers, identifies the property."""

Fails = Callable[[Plan], bool]
Pass = Callable[[Any], Iterator[Any]]


@dataclass(frozen=True, slots=True)
class Shrunk[P]:
    """The result of shrinking."""

    plan: P
    attempts: int
    """The number of runs used."""
    is_least: bool
    """Whether every candidate was tried before the attempts ran out."""


class Shrinker[P]:
    """Removes parts of one plan."""

    def __init__(
        self,
        plan: P,
        fails: Callable[[P], bool],
        *,
        passes: Sequence[Pass] = (),
        attempts_max: int = ATTEMPTS_MAX,
        on_attempt: Callable[[int, P], None] | None = None,
    ) -> None:
        """Start from a failing plan. `on_attempt` receives each attempt's number and the smallest plan so far.

        Each of `passes` yields smaller plans. The default ones are for a `Plan`.
        """
        self._passes: Sequence[Pass] = passes or (fewer_faults, sooner, shorter, fewer_concerned, fewer_nodes, plainer)
        self._plan, self._fails = plan, fails
        self._attempts_max, self._on_attempt = attempts_max, on_attempt
        self._attempts = 0
        self._tried = {repr(plan)}

    def shrink(self) -> Shrunk[P]:
        """Remove parts until the plan is minimal or the attempts run out."""
        changed = True
        while changed and not self._is_over:
            changed = False
            for propose in self._passes:
                changed |= self._pass(propose)
        return Shrunk(self._plan, self._attempts, not self._is_over)

    @property
    def _is_over(self) -> bool:
        return self._attempts >= self._attempts_max

    def _pass(self, propose: Callable[[P], Iterator[P]]) -> bool:
        """Keep accepting the first candidate that still fails, until none does."""
        changed = False
        while not self._is_over:
            kept = next((plan for plan in propose(self._plan) if self._try(plan)), None)
            if kept is None:
                return changed
            self._plan, changed = kept, True
        return changed

    def _try(self, plan: P) -> bool:
        """Return whether a plan that was not tried before fails too."""
        key = repr(plan)
        if self._is_over or key in self._tried:
            return False
        self._tried.add(key)
        self._attempts += 1
        fails = self._fails(plan)
        if self._on_attempt is not None:
            self._on_attempt(self._attempts, plan if fails else self._plan)
        return fails


def shrink(plan: Plan, fails: Fails, *, attempts_max: int = ATTEMPTS_MAX) -> Shrunk[Plan]:
    """Shrink a plan that fails."""
    return Shrinker(plan, fails, attempts_max=attempts_max).shrink()


# --- candidates: each function yields smaller plans, the most aggressive first ------------------


def without_parts[T](items: tuple[T, ...]) -> Iterator[tuple[T, ...]]:
    """Remove all items, then halves of them, then quarters, down to single ones."""
    size = len(items)
    while size:
        for begin in range(0, len(items), size):
            yield items[:begin] + items[begin + size :]
        size //= 2


def fewer_faults(plan: Plan) -> Iterator[Plan]:
    """Remove some of the faults."""
    return (replace(plan, faults=faults) for faults in without_parts(plan.faults))


def sooner(plan: Plan) -> Iterator[Plan]:
    """Apply the first fault at once, or halve the time before each."""
    if plan.faults and plan.faults[0].at:
        first = plan.faults[0].at
        yield replace(plan, faults=tuple(Planned(_round(p.at - first), p.fault) for p in plan.faults))
    for place in range(1, len(plan.faults)):
        gap = plan.faults[place].at - plan.faults[place - 1].at
        if gap >= 2 * SHORTEST_S:
            late = plan.faults[place:]
            moved = tuple(Planned(_round(p.at - gap / 2), p.fault) for p in late)
            yield replace(plan, faults=plan.faults[:place] + moved)


def shorter(plan: Plan) -> Iterator[Plan]:
    """Halve the length of the run and the duration of each fault."""
    if plan.lasts_s > 0.0:
        yield replace(plan, lasts_s=0.0)
    if plan.lasts_s >= 2 * SHORTEST_S:
        yield replace(plan, lasts_s=_round(plan.lasts_s / 2))
    for place, planned in enumerate(plan.faults):
        for name, value in asdict(planned.fault).items():
            if name == "for_s" and value >= 2 * SHORTEST_S:
                yield _with(plan, place, replace(planned.fault, for_s=_round(value / 2)))


def fewer_concerned(plan: Plan) -> Iterator[Plan]:
    """Apply each fault to fewer nodes: to half of them, then to all but one; never to none, which may mean all."""
    for place, planned in enumerate(plan.faults):
        for name, value in asdict(planned.fault).items():
            if isinstance(value, tuple) and len(value) > 1 and _are_indexes(value):
                half = len(value) // 2
                less = [value[:half], value[half:], *(value[:i] + value[i + 1 :] for i in range(len(value)))]
                for part in less:
                    yield _with(plan, place, replace(planned.fault, **{name: part}))


def fewer_nodes(plan: Plan) -> Iterator[Plan]:
    """Remove the highest-numbered nodes that no fault refers to."""
    least = max([1, *(index + 1 for index in _named(plan))])
    tried = least
    while tried < plan.nodes:
        yield replace(plan, nodes=tried)
        tried += max(1, (plan.nodes - tried) // 2)


def plainer(plan: Plan) -> Iterator[Plan]:
    """Remove drift, uptime, tail latency and encryption, and start from a converged cluster."""
    if plan.drift:
        yield replace(plan, drift=0.0)
    if plan.uptime_s:
        yield replace(plan, uptime_s=0.0)
    if plan.longest_s > plan.typical_s * 3:
        yield replace(plan, longest_s=plan.typical_s * 3)
    if plan.encode:
        yield replace(plan, encode=False)
    if plan.beginning == "joined":
        yield replace(plan, beginning="settled")
    for name in plan.settings:
        yield replace(plan, settings={key: value for key, value in plan.settings.items() if key != name})


def _with(plan: Plan, place: int, fault: AnyFault) -> Plan:
    faults = list(plan.faults)
    faults[place] = Planned(faults[place].at, fault)
    return replace(plan, faults=tuple(faults))


def _named(plan: Plan) -> Iterator[int]:
    """Return every integer in the faults. These are node indexes, plus the occasional harmless count."""
    for planned in plan.faults:
        for value in asdict(planned.fault).values():
            for number in value if isinstance(value, tuple) else (value,):
                if _is_index(number):
                    yield number


def _are_indexes(values: tuple[object, ...]) -> bool:
    return all(_is_index(value) for value in values)


def _is_index(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def _round(seconds: float) -> float:
    """Round to three decimals, as plans do."""
    return round(max(0.0, seconds), 3)


def kind_of(violation: Violation) -> str:
    """Identify a violation independently of its nodes and times, which may differ in a smaller plan."""
    words = NUMBER.sub("#", violation.text) if violation.checker in WORDED else ""
    return f"{violation.checker} {words}".rstrip()


def describe(plan: Plan) -> list[str]:
    """Return a human-readable description of a plan's setup and faults."""
    about = [f"{plan.nodes} nodes", f"profile {plan.profile}", f"begins {plan.beginning}", f"seed {plan.seed}"]
    about += [f"clocks drift by up to {plan.drift:g}"] if plan.drift else []
    about += [f"hosts have been up for up to {plan.uptime_s:g} s"] if plan.uptime_s else []
    about += ["sealed"] if plan.encode else []
    about += [f"{name} {value}" for name, value in plan.settings.items()]
    lines = [", ".join(about)]
    lines += [f"at {planned.at:g} s: {planned.fault.text()}" for planned in plan.faults]
    return [*lines, f"faults cleared at {plan.troubled_s:g} s"]
