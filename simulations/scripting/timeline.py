"""Records, for each machine and service, what was true and when clients were told otherwise."""

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

from shoal.simulations.report.wording import count
from shoal.simulations.scripting.lookups import Answers
from shoal.simulations.scripting.truth import Offers, Reach

CHANGES_MAX = 2_000
"""Per track, which is about a thousand pixels wide."""


class State(NamedTuple):
    """A CSS class of the page, and its explanation."""

    style: str
    text: str


NOTHING = State("", "")
UNRECORDED = State("unrecorded", "not recorded: too many changes")
STALE = State("wrong", "stale lookups")
FAILING = State("error", "failed lookups")
MISJUDGED = State("wrong", "some member lists were wrong about it")


@dataclass(slots=True)
class Track:
    """The states of one bar, each with the time at which it began."""

    changes: list[tuple[float, State]] = field(default_factory=list)

    def set(self, at: float, state: State) -> None:
        """Begin a state, unless it is the current one."""
        if self.changes and self.changes[-1][0] == at:
            self.changes.pop()
        if len(self.changes) >= CHANGES_MAX:
            state = UNRECORDED
        if not self.changes or self.changes[-1][1] != state:
            self.changes.append((at, state))

    def spans(self, end: float) -> Iterator[tuple[float, float, State]]:
        """Yield the beginning, the end and the state of each part of the bar."""
        for (began, state), (ended, _) in pairwise([*self.changes, (end, NOTHING)]):
            if state != NOTHING:
                yield began, ended, state


@dataclass(slots=True)
class Lane:
    """One machine or service."""

    truth: Track = field(default_factory=Track)
    told: Track = field(default_factory=Track)


@dataclass(slots=True)
class Timeline:
    """The lanes of a run."""

    machines: defaultdict[str, Lane] = field(default_factory=lambda: defaultdict(Lane))
    services: defaultdict[str, Lane] = field(default_factory=lambda: defaultdict(Lane))

    def record_machines(self, at: float, reach: Reach, down: Mapping[str, str]) -> None:
        """Record the truth after a fault. `down` has the state of each machine that it has taken down."""
        for name, text in down.items():
            self.machines[name].truth.set(at, State("gone" if text == "left" else "dead", text))
        for name, reachable in reach.items():
            is_with_majority = len(reachable) > len(reach) / 2
            text = "running" if len(reachable) == len(reach) else f"reaches {len(reachable)} of {len(reach)} machines"
            self.machines[name].truth.set(at, State("good" if is_with_majority else "partial", text))

    def record_lookups(self, at: float, reach: Reach, offers: Offers, answers: Mapping[str, Answers]) -> None:
        """Record the truth about the services, and what the nodes say."""
        misjudged = {name for one in answers.values() for name in one.misjudged}
        for name, lane in self.machines.items():
            lane.told.set(at, MISJUDGED if name in misjudged else NOTHING)

        stale = {instance.service for one in answers.values() for instance in one.stale}
        failing = {service for one in answers.values() for service in one.failing}
        registered = Counter(
            one.service for name, own in offers.registered.items() if self._is_member(name) for one in own
        )
        working_by_side = [
            Counter(one.service for name in side.intersection(answers) for one in offers.healthy[name])
            for side in set(reach.values()) or [frozenset()]
        ]
        for service in sorted(registered.keys() | self.services.keys()):
            lane = self.services[service]
            lane.truth.set(at, _describe_service([side[service] for side in working_by_side], registered[service]))
            lane.told.set(at, STALE if service in stale else FAILING if service in failing else NOTHING)

    def _is_member(self, name: str) -> bool:
        _, state = self.machines[name].truth.changes[-1]
        return state.style != "gone"


def _describe_service(working_by_side: list[int], registered: int) -> State:
    fewest = min(working_by_side)
    where = "" if fewest == max(working_by_side) else " on one side"
    if not fewest:
        return State("dead", f"no instance{where}")
    if fewest < registered:
        return State("partial", f"{fewest} of {registered} instances{where}")
    return State("good", count(registered, "instance"))
