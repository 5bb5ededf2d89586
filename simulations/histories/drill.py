"""The drill that ends a history: cut the power of every service's hosts, and check that the survivors page.

A history can disarm an alarm without any visible effect. For example, a node records a loss by mistake, the cluster
dismisses that record, and the dismissal later hides a true loss of the same service. Every lookup and every status
report is right until the service dies, so the drill makes it die.

The drill first ends all network faults, pauses and maintenance. Every ordinary host has services, so it adds
*witnesses*, which have none, until two such hosts run. It then cuts the power in two rounds. The first takes half of
the hosts, so that nodes that have been through the history must page. The second takes the rest, which is often a large
loss.

Only `--never` and `--anywhere` silence anything. A write may have been lost with a disk, so the drill goes by the
expectations that the nodes list, after checking that the history can have led to them.

    drill/listed     A node lists an expectation that was cleared or replaced, or lacks one that it must have.
    drill/ignored    A survivor pages although the operator has asked for silence.
    drill/status     A survivor's status has no critical finding that reports the service as down.
    drill/exported   No survivor exports a verdict on the service, or one exports that it is not down.
"""

from collections.abc import Awaitable, Callable, Iterator
from itertools import chain

import trio

from shoal.simulations.histories import bounds
from shoal.simulations.histories.alarms import ANY_DATACENTER, Service, Verdicts, read_paged, read_verdicts
from shoal.simulations.histories.expectations import ANYWHERE, NEVER, Expectation, resolve
from shoal.simulations.histories.history import Operation, Step
from shoal.simulations.histories.ledger import Ledger
from shoal.simulations.histories.oracle import Oracle
from shoal.simulations.histories.paging_steps import read_expectations
from shoal.simulations.histories.truth import Member, State
from shoal.simulations.operations.machine import Machine

SURVIVORS_MIN = 2
"""A single survivor would be isolated, and would rightly report its services as unknown."""
POLL_INTERVALS = 3
"""A page can end after `reap_after`, of which doubt may take most, so the drill looks for it this often."""

Silence = tuple[Member, str, str]
"""A survivor that does not page, the rule that this breaks, and what was observed."""


class Drill:
    """Performs the drill. `take_step` performs a step, and `watch` lets some seconds pass under the oracle's eyes."""

    def __init__(
        self,
        ledger: Ledger,
        oracle: Oracle,
        machine: Callable[[str], Machine],
        take_step: Callable[[Step], Awaitable[None]],
        watch: Callable[[float, float], Awaitable[None]],
    ) -> None:
        self._ledger = ledger
        self._truth = ledger.truth
        self._oracle = oracle
        self._machine = machine
        self._take_step = take_step
        self._watch = watch
        self._listed: list[dict[str, Expectation]] = []
        """The expectations that each node has listed before the first round."""

    async def run(self, add_witness: Callable[[], Awaitable[None]]) -> None:
        """Run both rounds. `add_witness` does nothing if the history has used up the machines."""
        await self._end_faults()
        # A limited catalog has no capacity for further members.
        if self._truth.running and self._truth.catalog_limit is None:
            for _ in range(SURVIVORS_MIN - sum(not member.services for member in self._truth.running)):
                await add_witness()
        if not await self._converge():
            self._oracle.counts["drills skipped for lack of one cluster"] += 1
            return
        await self._read_expectations()
        by_need = sorted(self._truth.running, key=lambda member: bool(member.services))
        victims = [member for member in by_need[SURVIVORS_MIN:] if member.services]
        half = len(victims) // 2
        for members in filter(None, (victims[:half], victims[half:])):
            await self._cut_power(members)

    async def _end_faults(self) -> None:
        await self._take_step(Step(Operation.HEAL))
        if paused := tuple(member.name for member in self._truth.members if member.state is State.PAUSED):
            await self._take_step(Step(Operation.RESUME, paused))
        if in_maintenance := tuple(member.name for member in self._truth.running if member.is_in_maintenance):
            await self._take_step(Step(Operation.EXIT_MAINTENANCE, in_maintenance))

    async def _converge(self) -> bool:
        """Wait until the running nodes have known each other for a while. Return false if they never do.

        The oracle says when they must. A history may also end with groups that have no way to find each other.
        """
        truth = self._truth
        deadline = truth.now + truth.seconds(bounds.SLOW_RECOVERY)
        while truth.now < deadline:
            await self._poll()
            if all(map(self._knows_everyone, truth.running)):
                return True
        return False

    def _knows_everyone(self, member: Member) -> bool:
        run = self._ledger.nodes[member].run
        others = set(self._truth.running) - {member}
        steady_at = self._truth.now - self._truth.seconds(bounds.SPREAD)
        is_steady = all(since <= steady_at for since in run.live_since.values()) and run.partial_at <= steady_at
        is_in_service = not member.may_seem_in_maintenance
        return is_steady and is_in_service and run.live_since.keys() == others and others <= run.up_to_date

    async def _poll(self) -> None:
        await self._watch(self._truth.seconds(POLL_INTERVALS), self._truth.seconds(1))

    async def _read_expectations(self) -> None:
        for member in self._truth.running:
            # A history without declarations has nothing to read.
            possible = self._ledger.expectations.settings_at(member)
            listed = await read_expectations(self._machine(member.name)) if possible else {}
            self._listed.append(listed)
            for pattern in sorted({*possible, *listed}):
                if (found := listed.get(pattern)) not in possible.get(pattern, [None]):
                    text = f"the expectation for {pattern} is {found.where if found else 'missing'}"
                    self._oracle.report(member, [("drill/listed", f"{text}, unlike the latest write")])

    def _expectations_of(self, name: str) -> set[Expectation | None]:
        """Return what the nodes apply to a service. They may disagree if a partition has only just healed."""
        settings = [{pattern: [value] for pattern, value in listed.items()} for listed in self._listed]
        return {expectation for one in settings for expectation in resolve(one, name)}

    def _find_dying_services(self, victims: list[Member]) -> list[Service]:
        """Return the services that have no host left in a datacenter once these have lost power."""
        outages = self._ledger.outages
        hosts = {service: outages.hosts_of(service) for service in outages.services}
        return [service for service, members in hosts.items() if members and set(members).issubset(victims)]

    def _find_services_that_must_page(self, victims: list[Member]) -> list[Service]:
        """Return the pages that are due once these hosts have lost power."""
        remaining = {name for member in self._truth.running if member not in victims for name in member.services}
        due = set()
        for service in self._find_dying_services(victims):
            expectations = self._expectations_of(service.name)
            if expectations.isdisjoint((NEVER, ANYWHERE)):
                due.add(service)
            elif expectations == {ANYWHERE} and service.name not in remaining:
                due.add(Service(service.name, ANY_DATACENTER))
        return sorted(due)

    def _find_services_that_must_not_page(self, victims: list[Member]) -> set[Service]:
        """Return the pages that the operator has declined, for the services that die with these hosts."""
        usable = {name for member in self._truth.running if member not in victims for name in member.usable_services}
        declined = set()
        for service in self._find_dying_services(victims):
            expectations = self._expectations_of(service.name)
            if expectations <= {NEVER, ANYWHERE}:
                declined.add(service)
                if expectations == {NEVER} or service.name in usable:
                    declined.add(Service(service.name, ANY_DATACENTER))
        return declined

    async def _cut_power(self, victims: list[Member]) -> None:
        truth = self._truth
        services = self._find_services_that_must_page(victims)
        declined = self._find_services_that_must_not_page(victims)
        await self._take_step(Step(Operation.LOSE, tuple(member.name for member in victims)))
        deadline = truth.now + bounds.page_s(truth.timeouts)
        # A page ends when its hosts are reaped. With a short `reap_after`, the doubt of a large loss can outlast that.
        reaped_at = truth.now + truth.timeouts.reap_after_s
        was_due = deadline < reaped_at
        silences: dict[Service, list[Silence]] = {service: [] for service in services}
        is_checked = not declined
        while (silences or not is_checked) and truth.now <= min(deadline, reaped_at):
            await self._poll()
            if self._are_verdicts_final(victims) or truth.now > deadline:
                critical = await self._ask_status()
                exported = {member: await read_verdicts(self._machine(member.name)) for member in truth.running}
                silences = _find_silent_services(list(silences), critical, exported)
                self._check_declined(declined, critical, exported)
                is_checked = True
                was_due |= truth.now < reaped_at
        if declined and is_checked:
            self._oracle.counts["declined pages in drills"] += len(declined)
        if silences and not was_due:
            self._oracle.counts["services of drills reaped while in doubt"] += len(silences)
            return
        self._oracle.counts["services in drills"] += len(services)
        for member, rule, text in chain.from_iterable(silences.values()):
            self._oracle.report(member, [(rule, f"{text}, although its hosts have lost power")])

    def _are_verdicts_final(self, victims: list[Member]) -> bool:
        """Return whether every survivor has a verdict on each victim, and has had no doubt since the last poll."""
        runs = [self._ledger.nodes[member].run for member in self._truth.running]
        polled_at = self._truth.now - self._truth.seconds(POLL_INTERVALS)
        return all(run.partial_at < polled_at and run.live_since.keys().isdisjoint(victims) for run in runs)

    def _check_declined(
        self, declined: set[Service], critical: dict[Member, set[Service]], exported: dict[Member, Verdicts]
    ) -> None:
        for service in sorted(declined):
            for member, paged in critical.items():
                if service in paged or exported[member].get(service):
                    text = f"the node pages for {service}, although the operator has asked for silence"
                    self._oracle.report(member, [("drill/ignored", text)])

    async def _ask_status(self) -> dict[Member, set[Service]]:
        """Return the services for which each survivor's status is critical."""
        critical: dict[Member, set[Service]] = {member: set() for member in self._truth.running}

        async def ask(member: Member) -> None:
            machine = self._machine(member.name)
            paged = await read_paged(machine, await machine.status())
            critical[member] = set(map(self._widen_if_anywhere, paged))

        async with trio.open_nursery() as nursery:
            for member in critical:
                nursery.start_soon(ask, member)
        return critical

    def _widen_if_anywhere(self, service: Service) -> Service:
        """The list of services shows an outage of the whole cluster under the datacenters that offer the service."""
        is_anywhere = ANYWHERE in self._expectations_of(service.name)
        return Service(service.name, ANY_DATACENTER) if is_anywhere else service


def _find_silent_services(
    services: list[Service], critical: dict[Member, set[Service]], exported: dict[Member, Verdicts]
) -> dict[Service, list[Silence]]:
    found = {service: list(_find_silences(service, critical, exported)) for service in services}
    return {service: silences for service, silences in found.items() if silences}


def _find_silences(
    service: Service, critical: dict[Member, set[Service]], exported: dict[Member, Verdicts]
) -> Iterator[Silence]:
    for member, services in critical.items():
        if service not in services:
            yield member, "drill/status", f"status is not critical for {service}"
    # The alert needs one exporter that finds the service down, and no exporter that disagrees.
    dissenting = [member for member, verdicts in exported.items() if verdicts.get(service) is False]
    for member in dissenting:
        yield member, "drill/exported", f"the exported verdict on {service} is not down"
    if exported and not any(service in verdicts for verdicts in exported.values()):
        yield next(iter(exported)), "drill/exported", f"no survivor exports a verdict on {service}"
