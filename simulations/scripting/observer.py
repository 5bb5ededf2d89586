"""Measures the effects of each fault.

Faults overlap, so effects are attributed by *pair*: a node, and a machine that it has an opinion on. A fault changes
whether the one can reach the other, and owns that pair until the next fault changes it again. Effects that no such
change explains, as under packet loss, count toward the latest fault. A lookup fails because of its node's own
situation, so it counts toward the latest fault that affected that node. An empty lookup counts toward the latest fault
that explains why the node lacks one of the instances.
"""

from collections import Counter
from collections.abc import Collection
from functools import partial
from math import inf

import trio

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.simulations.operations.cluster import Cluster
from shoal.simulations.operations.machine import Machine
from shoal.simulations.scripting.fault import EMPTY, FAILED, STALE, Fault, LowerBound
from shoal.simulations.scripting.lookups import Lookups
from shoal.simulations.scripting.node_names import NodeNames
from shoal.simulations.scripting.tally import SAMPLE_S, Tally, to_seconds
from shoal.simulations.scripting.timeline import Timeline
from shoal.simulations.scripting.truth import NONE, Instance, Offers, Reach, find_reach

IN_FLIGHT_S = 1.0
"""For this long, a registration that has not reached every node is no fault's doing."""
RATE_MIN_S = 0.9

Pair = tuple[str, str]
Effect = tuple[Tally, str]
"""A fault, and the field of its lookups that is growing."""


class Observer:
    """Watches a formed cluster. Its clock starts when it is created."""

    def __init__(self, cluster: Cluster) -> None:
        self.timeline = Timeline()
        self.offers = Offers()
        self._machines: dict[str, Machine] = {}
        self._links = cluster.links
        self._clock = trio.lowlevel.current_clock()
        self._began = trio.current_time()
        for machine in cluster.machines:
            self.watch(machine)
        self._names = NodeNames()
        self._names.update(cluster.machines)
        self._reach = self._find_reach(self._machines)
        self._tallies = [Tally(0, 0.0, "before the first fault")]
        self._taken_down_by: dict[str, Tally] = {}
        self._lost_by: dict[Pair, Tally] = {}
        self._changed_by: dict[Pair, Tally] = {}
        self._affected_by = dict.fromkeys(self._machines, self._tallies[0])
        """By node, the latest fault that changed its paths or the machines that it can reach."""
        self._unaware: set[Pair] = set()
        self._unsettled: set[Pair] = set()
        """The pairs whose lookups have not been right since they changed."""
        self._wrong_since: dict[Pair, float] = {}
        """The other pairs whose lookups are wrong, the earliest first."""
        self._suspected_at: dict[Pair, float] = {}
        self._checked_by: dict[Instance, Tally] = {}
        """The latest fault that broke or repaired each instance."""
        self._unaware_of_check: set[tuple[str, Instance]] = set()
        self._lookups = Lookups(self.offers, self._names)
        self._first_offered_at: dict[str, float] = {}
        self._effects: set[Effect] = set()
        self._outages: dict[str, set[Effect]] = {}
        """The services of which some machine cannot look up an instance."""
        self._outage_samples: Counter[str] = Counter()
        self._counted_bytes = self._bytes_sent()
        self.timeline.record_machines(0.0, self._reach, {})

    def watch(self, machine: Machine) -> None:
        """Include a machine. A new one counts as down until a fault brings it up."""
        self._machines[machine.name] = machine
        machine.on_start.append(partial(self._subscribe, machine))
        if machine.is_running:
            self._subscribe(machine)

    def _find_reach(self, working: Collection[str]) -> Reach:
        behind_nat = {name for name, machine in self._machines.items() if machine.is_behind_nat}
        return find_reach(working, self._links, behind_nat)

    @property
    def now(self) -> float:
        """The seconds since the script began."""
        return self._clock.current_time() - self._began

    # --- faults ---------------------------------------------------------------------------------

    def record(
        self,
        description: str,
        *,
        down: Collection[str] = (),
        up: Collection[str] = (),
        linked: Collection[str] = (),
        state: str = "",
    ) -> Tally:
        """Begin a fault. Call this after changing the links, and before stopping or starting machines.

        `linked` names the machines whose latency or loss has changed. `state` describes those that go `down`.
        """
        self._update()
        self._count_traffic()
        if self._names.update(self._machines.values()):
            self._lookups.invalidate()
        tally = Tally(len(self._tallies), self.now, description)
        self._tallies.append(tally)
        self._affected_by |= dict.fromkeys(linked, tally)
        self._taken_down_by |= dict.fromkeys(down, tally)

        before = self._reach
        working = [name for name in self._machines if name in up or (name in before and name not in down)]
        self._reach = self._find_reach(working)
        for pair in [pair for pair in self._unaware if pair[0] not in self._reach]:
            self._unaware.remove(pair)
            self._changed_by[pair].unaware_count -= 1  # a node that is down need not notice
        for name, reachable in self._reach.items():
            for subject in reachable.symmetric_difference(before.get(name, ())):
                self._change_pair((name, subject), tally, is_witness=name in before)
        tally.has_lookups = bool(self.offers.providers and working)
        self.timeline.record_machines(self.now, self._reach, dict.fromkeys(down, state))
        return tally

    def record_checks(self, description: str, instances: Collection[Instance], *, is_broken: bool) -> None:
        """Begin a fault that breaks or repairs some instances. Call this before changing their checks."""
        tally = self.record(description)
        self.offers.set_broken(instances, is_broken=is_broken)
        for instance in instances:
            self._checked_by[instance] = tally
            for name, answers in self._lookups.answers.items():
                self._unaware_of_check.discard((name, instance))
                if (instance in answers.listed) == is_broken:
                    self._unaware_of_check.add((name, instance))
                    tally.unaware_count += 1

    def _change_pair(self, pair: Pair, tally: Tally, *, is_witness: bool) -> None:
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
            member = machine.node.member(self._names.latest(subject))
            if is_reachable != (member is not None and member.is_live):
                self._unaware.add(pair)
                tally.unaware_count += 1

    # --- verdicts -------------------------------------------------------------------------------

    def _subscribe(self, machine: Machine) -> None:
        node = machine.node

        def on_change(change: Change) -> None:
            if machine.runs(node):
                self._on_change(machine.name, change)

        node.event_log.subscribe(on_change)

    def _on_change(self, name: str, change: Change) -> None:
        subject = self._names.machine_of(change.name)
        if name not in self._reach or subject == name:
            return
        pair = (name, subject)
        if self._names.is_replaced(change.name):
            if change.kind is ChangeKind.FAILED:
                self._taken_down_by[subject].failed.add(subject)
            return
        is_reachable = subject in self._reach[name]
        is_listed_live = change.status in (Status.ALIVE, Status.SUSPECT)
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

    # --- lookups and traffic --------------------------------------------------------------------

    async def run(self) -> None:
        """Sample the lookups until canceled."""
        while True:
            await trio.sleep(SAMPLE_S)
            self._update()
            for tally, name in self._current_effects():
                tally.samples[name] += 1
            self._outage_samples.update(self._current_outages())

    def _current_effects(self) -> set[Effect]:
        effects = self._effects.union(*(self._outages[service] for service in self._current_outages()))
        is_overdue = self.now - next(iter(self._wrong_since.values()), inf) > IN_FLIGHT_S
        if is_overdue:
            effects.add((self._tallies[-1], STALE))
        return effects

    def _current_outages(self) -> list[str]:
        return [service for service in self._outages if self.now - self._first_offered_at[service] > IN_FLIGHT_S]

    def _update(self) -> None:
        running = [machine for machine in map(self._machines.__getitem__, self._reach) if machine.is_running]
        if not self._lookups.update({machine.name: machine.node for machine in running}, self._reach):
            return
        for service in self.offers.providers:
            self._first_offered_at.setdefault(service, self.now)
        self._notice_checks()
        self._effects = {(tally, STALE) for tally in self._find_stale()}
        self._outages = {} if running else {service: set() for service in self.offers.providers}
        for name, answers in self._lookups.answers.items():
            for service in answers.failing:
                self._effects.add((self._affected_by[name], FAILED))
                if answers.node.completeness.is_readable:  # otherwise the lookup waits for the first sync
                    self._outages.setdefault(service, set())
            for service in answers.empty:
                self._outages.setdefault(service, set()).add((self._explain_empty(name, service), EMPTY))
        self.timeline.record_lookups(self.now, self._reach, self.offers, self._lookups.answers)

    def _notice_checks(self) -> None:
        for name, instance in self._unaware_of_check.copy():
            tally = self._checked_by[instance]
            answers = self._lookups.answers.get(name)
            is_broken = instance in self.offers.broken
            is_withdrawn = not is_broken and instance not in self.offers.healthy[instance.machine]
            if answers is None or instance.machine not in self._reach[name] or is_withdrawn:
                tally.unaware_count -= 1  # there is nothing left for this node to notice
            elif (instance in answers.listed) != is_broken:
                tally.notice(self.now)
            else:
                continue
            self._unaware_of_check.remove((name, instance))

    def _find_stale(self) -> set[Tally]:
        """Return the faults that some node's lookups have not caught up with."""
        stale = {(name, one) for name, answers in self._lookups.answers.items() for one in answers.stale}
        by_checks = {self._checked_by[instance] for _, instance in stale & self._unaware_of_check}
        wrong = {(name, instance.machine) for name, instance in stale - self._unaware_of_check}
        self._unsettled &= wrong | self._unaware
        unexplained = wrong - self._unsettled
        self._wrong_since = {pair: since for pair, since in self._wrong_since.items() if pair in unexplained}
        self._wrong_since |= dict.fromkeys(unexplained - self._wrong_since.keys(), self.now)
        return by_checks | {self._changed_by[pair] for pair in wrong & self._unsettled}

    def _explain_empty(self, name: str, service: str) -> Tally:
        causes = []
        for instance in self.offers.providers[service]:
            pair = (name, instance.machine)
            if instance.machine not in self._reach:
                causes.append(self._taken_down_by[instance.machine])
            elif instance.machine not in self._reach[name] or pair in self._unsettled:
                causes.append(self._changed_by.get(pair, self._affected_by[name]))
            elif instance in self.offers.broken or (name, instance) in self._unaware_of_check:
                causes.append(self._checked_by[instance])
            elif instance in self.offers.healthy.get(instance.machine, NONE):
                causes.append(self._affected_by[name])  # for example, packet loss has hidden it
        return max(causes, key=lambda tally: tally.number, default=self._tallies[-1])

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
        self._update()
        effects = self._current_effects()
        spreading = {self._changed_by[pair] for pair in self._unaware}
        spreading |= {self._checked_by[instance] for _, instance in self._unaware_of_check}
        if self._has_open_suspicion():
            spreading.add(self._tallies[-1])
        return tuple(
            tally.to_fault([name for cause, name in effects if cause is tally], is_spreading=tally in spreading)
            for tally in self._tallies[1:]
        )

    def outages(self) -> dict[str, float]:
        """Return for how long some machine could not look up an instance, by service."""
        outages = {service: to_seconds(self._outage_samples[service]) for service in sorted(self.offers.providers)}
        stale = {one.service for answers in self._lookups.answers.values() for one in answers.stale}
        for service in outages.keys() & stale.union(self._outages):
            reason = f"the outage of {service} could still grow when the script ended"
            outages[service] = LowerBound(outages[service], reason)
        return outages

    def _has_open_suspicion(self) -> bool:
        """Return whether some node suspects a machine that it can reach, as under packet loss."""
        return any(
            self._names.machine_of(member.name) in self._reach[name]
            for name, answers in self._lookups.answers.items()
            for member in answers.node.members(Status.SUSPECT)
        )

    def notes(self) -> list[str]:
        """Describe the effects that no fault's row shows."""
        notes = []
        for name, sample_count in sorted(self._tallies[0].samples.items()):
            notes.append(f"Without any fault: {name.replace('_', ' ')} for {to_seconds(sample_count):.1f} s.")
        for service, seconds in self.outages().items():
            if seconds:
                until = ", and still found none at the end" if service in self._outages else ""
                notes.append(f"Some machines found no instance of {service} for {seconds:.1f} s{until}.")
        for service in sorted(self.timeline.services.keys() - self.offers.providers.keys()):
            notes.append(f"Lookups of {service} were not measured, because it never had a healthy instance.")
        return notes

    def false_verdicts(self) -> int:
        """Return the number of false verdicts so far."""
        return sum(tally.false_verdicts for tally in self._tallies)

    def traffic(self) -> float:
        """Return the bytes per second that the average running node has sent."""
        self._count_traffic()
        node_seconds = sum(tally.node_seconds for tally in self._tallies)
        return sum(tally.bytes_sent for tally in self._tallies) / node_seconds if node_seconds else 0.0
