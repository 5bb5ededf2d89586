"""Measures the effects of each fault.

Faults overlap, so effects are attributed by *pair*: a node, and a machine that it has an opinion on. A fault changes
whether the one can reach the other, and owns that pair until the next fault changes it again. Effects that no such
change explains, as under packet loss, count toward the latest fault. A lookup fails because of its node's own
situation, so it counts toward the latest fault that affected that node.
"""

from collections.abc import Collection
from dataclasses import dataclass, field
from functools import partial
from math import inf

import trio

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.machine import Machine
from shoal.simulations.result import Moment
from shoal.simulations.scripting.lookups import Lookups
from shoal.simulations.scripting.result import Fault
from shoal.simulations.scripting.truth import find_reach

SAMPLE_S = 0.05
"""How often lookups are compared with the truth."""
IN_FLIGHT_S = 1.0
"""For this long, a registration that has not reached every node is no fault's doing."""
RATE_MIN_S = 0.9
MOMENTS_MAX = 100_000
"""Enough for 200 nodes to lose and regain half of their peers twice."""

Pair = tuple[str, str]


@dataclass(eq=False, slots=True)
class _Tally:
    """A `Fault` whose effects are still being counted."""

    at: float
    description: str
    unaware_count: int = 0
    """The pairs whose node has not noticed."""
    first_noticed: float | None = None
    latest_noticed: float | None = None
    failed: set[str] = field(default_factory=set)
    false_verdicts: int = 0
    stale_s: float = 0.0
    failing_s: float = 0.0
    bytes_sent: int = 0
    node_seconds: float = 0.0
    is_long: bool = False
    """Whether it lasted long enough for a rate to mean something."""

    def notice(self, now: float) -> None:
        self.unaware_count -= 1
        self.latest_noticed = now - self.at
        if self.first_noticed is None:
            self.first_noticed = self.latest_noticed

    def to_fault(self) -> Fault:
        return Fault(
            at=self.at,
            description=self.description,
            first_noticed=self.first_noticed,
            last_noticed=None if self.unaware_count else self.latest_noticed,
            declared_failed=len(self.failed),
            false_verdicts=self.false_verdicts,
            stale_lookups=round(self.stale_s, 2),
            failed_lookups=round(self.failing_s, 2),
            traffic=self.bytes_sent / self.node_seconds if self.node_seconds and self.is_long else None,
        )


class Observer:
    """Watches a formed cluster. Its clock starts when it is created."""

    def __init__(self, cluster: Cluster) -> None:
        self.moments: list[Moment] = []
        self.moment_count = 0
        """Includes those beyond the limit."""
        self._machines = {machine.name: machine for machine in cluster.machines}
        self._links = cluster.links
        self._began = trio.current_time()
        self._reach = find_reach(self._machines, cluster.links)
        self._tallies = [_Tally(0.0, "before the first fault")]
        self._lost_by: dict[Pair, _Tally] = {}
        self._changed_by: dict[Pair, _Tally] = {}
        self._affected_by = dict.fromkeys(self._machines, self._tallies[0])
        """By node, the latest fault that changed its paths or the machines that it can reach."""
        self._unaware: set[Pair] = set()
        self._unsettled: set[Pair] = set()
        """The pairs whose lookups have not been right since they changed."""
        self._wrong_since: dict[Pair, float] = {}
        """The other pairs whose lookups are wrong, the earliest first."""
        self._suspected_at: dict[Pair, float] = {}
        self._lookups = Lookups()
        self._counted_bytes = self._bytes_sent()
        for machine in cluster.machines:
            self._subscribe(machine)
            machine.on_start.append(partial(self._subscribe, machine))

    @property
    def now(self) -> float:
        """The seconds since the script began."""
        return trio.current_time() - self._began

    # --- faults ---------------------------------------------------------------------------------

    def record(
        self, description: str, *, down: Collection[str] = (), up: Collection[str] = (), linked: Collection[str] = ()
    ) -> None:
        """Begin a fault. Call this after changing the links, and before stopping or starting machines.

        `linked` names the machines whose latency or loss has changed.
        """
        self._count_traffic()
        tally = _Tally(self.now, description)
        self._tallies.append(tally)
        self._affected_by |= dict.fromkeys(linked, tally)
        names = [*down, *up]
        self._add_moment(Moment(self.now, names[0] if len(names) == 1 else "", "fault", description))

        before = self._reach
        working = [name for name in self._machines if name in up or (name in before and name not in down)]
        self._reach = find_reach(working, self._links)
        for pair in [pair for pair in self._unaware if pair[0] not in self._reach]:
            self._unaware.remove(pair)
            self._changed_by[pair].unaware_count -= 1  # a node that is down need not notice
        for name, reachable in self._reach.items():
            for subject in reachable.symmetric_difference(before.get(name, ())):
                self._change_pair((name, subject), tally, is_witness=name in before)

    def _change_pair(self, pair: Pair, tally: _Tally, *, is_witness: bool) -> None:
        name, subject = pair
        is_reachable = subject in self._reach[name]
        self._changed_by[pair] = tally
        self._affected_by[name] = tally
        self._unsettled.add(pair)
        self._unaware.discard(pair)
        if not is_reachable:
            self._lost_by[pair] = tally
        machine = self._machines[name]
        if is_witness and machine.is_running:
            member = machine.node.member(subject)
            if is_reachable != (member is not None and member.is_live):
                self._unaware.add(pair)
                tally.unaware_count += 1

    # --- verdicts -------------------------------------------------------------------------------

    def _subscribe(self, machine: Machine) -> None:
        node = machine.node

        def on_change(change: Change) -> None:
            if machine.is_running and machine.node is node:  # a crashed node lingers while its program unwinds
                self._on_change(machine.name, change)

        node.event_log.subscribe(on_change)

    def _on_change(self, name: str, change: Change) -> None:
        if name not in self._reach or change.name == name:
            return
        pair = (name, change.name)
        is_reachable = change.name in self._reach[name]
        is_listed_live = change.status in (Status.ALIVE, Status.SUSPECT)
        self._add_moment(Moment(self.now, name, change.kind.value, "", change.name))
        if pair in self._unaware and is_listed_live == is_reachable:
            self._unaware.remove(pair)
            self._changed_by[pair].notice(self.now)
        if change.kind is ChangeKind.SUSPECT:
            self._suspected_at[pair] = self.now
        elif change.kind is ChangeKind.FAILED:
            self._count_verdict(pair, is_reachable)

    def _count_verdict(self, pair: Pair, is_reachable: bool) -> None:
        latest = self._tallies[-1]
        changed_at = self._changed_by.get(pair, self._tallies[0]).at
        is_false = is_reachable and changed_at <= self._suspected_at.get(pair, self.now)
        tally = latest if is_false else self._lost_by.get(pair, latest)
        tally.failed.add(pair[1])
        tally.false_verdicts += is_false

    def _add_moment(self, moment: Moment) -> None:
        self.moment_count += 1
        if len(self.moments) < MOMENTS_MAX:
            self.moments.append(moment)

    # --- lookups and traffic --------------------------------------------------------------------

    async def run(self) -> None:
        """Sample the lookups until canceled."""
        stale: set[_Tally] = set()
        failing: set[_Tally] = set()
        while True:
            await trio.sleep(SAMPLE_S)
            running = [machine for machine in map(self._machines.__getitem__, self._reach) if machine.is_running]
            if self._lookups.update({machine.name: machine.node for machine in running}, self._reach):
                stale = self._find_stale()
                failing = {self._affected_by[name] for name, one in self._lookups.answers.items() if one.is_failing}
            is_overdue = self.now - next(iter(self._wrong_since.values()), inf) > IN_FLIGHT_S
            for tally in stale | {self._tallies[-1]} if is_overdue else stale:
                tally.stale_s += SAMPLE_S
            for tally in failing:
                tally.failing_s += SAMPLE_S

    def _find_stale(self) -> set[_Tally]:
        """Return the faults that some node's lookups have not caught up with."""
        answers = self._lookups.answers
        wrong = {(name, subject) for name in answers for subject in answers[name].wrong_about}
        self._unsettled &= wrong | self._unaware
        unexplained = wrong - self._unsettled
        self._wrong_since = {pair: since for pair, since in self._wrong_since.items() if pair in unexplained}
        self._wrong_since |= dict.fromkeys(unexplained - self._wrong_since.keys(), self.now)
        return {self._changed_by[pair] for pair in wrong & self._unsettled}

    def _bytes_sent(self) -> int:
        return sum(machine.interface.bytes_sent for machine in self._machines.values())

    def _count_traffic(self) -> None:
        tally = self._tallies[-1]
        total = self._bytes_sent()
        tally.bytes_sent += total - self._counted_bytes
        tally.node_seconds = (self.now - tally.at) * len(self._reach)
        tally.is_long = self.now - tally.at >= RATE_MIN_S
        self._counted_bytes = total

    # --- results --------------------------------------------------------------------------------

    def faults(self) -> tuple[Fault, ...]:
        """Return the faults so far."""
        self._count_traffic()
        return tuple(tally.to_fault() for tally in self._tallies[1:])

    def false_verdicts(self) -> int:
        """Return the number of false verdicts so far."""
        return sum(tally.false_verdicts for tally in self._tallies)

    def traffic(self) -> float:
        """Return the bytes per second that the average running node has sent."""
        self._count_traffic()
        node_seconds = sum(tally.node_seconds for tally in self._tallies)
        return sum(tally.bytes_sent for tally in self._tallies) / node_seconds if node_seconds else 0.0
