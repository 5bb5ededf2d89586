"""Executes a run: starts a world, applies the plan's faults, clears them, and checks the outcome."""

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from math import ceil, log2
from typing import Protocol

from shoal.protocol.status import Status
from shoal.protocol.swim.members.address_book import RETRY_LONGEST_INTERVALS
from shoal.protocol.swim.members.revocations import revocation_rank
from shoal.protocol.swim.settings import Settings, suspicion_shortest_s
from shoal.protocol.swim.sync.anti_entropy import sync_period_s
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Revocation
from shoal.simulations.checkers import ALL_CHECKERS, Checker, Watch
from shoal.simulations.checkers.false_positives import FalsePositivePolicy, FalsePositives
from shoal.simulations.checkers.watch_ring import WatchRing, ring_bound_s, ring_defects
from shoal.simulations.faults import Fault
from shoal.simulations.plan import Plan
from shoal.simulations.recorder import Recorder
from shoal.simulations.result import Result, Violation
from shoal.simulations.world import Clock, Latency, Node, World
from shoal.simulations.world.object_transport import ObjectTransport
from shoal.simulations.world.transport import Transport
lazy from shoal.simulations.world.sealed_transport import SealedTransport

BEGIN_LONGEST_S = 60.0
"""Enough time for a few dozen nodes to converge after joining through one seed."""
JOINS_AT_ONCE = 60
"""A node serves at most 64 streams, and a join that is rejected during setup is not retried."""
CALM_STEP_S = 0.5
COMPARED_MAX = 1_000
ROUNDS_MAX = 8
"""Iterations to determine who is revoked. One suffices unless revoked members revoked others in a partition."""
COMPARED_OF_MANY = 10
"""Limits the lists compared in full. With 10,000 members, comparing all means 100 million entries twice a second."""


def profile_settings(plan: Plan) -> Settings:
    """Return the settings of a plan."""
    base = {"lan": Settings.lan, "wan": Settings.wan, "local": Settings.local}[plan.profile]()
    return replace(base, **plan.settings)  # type: ignore[arg-type]  # the fields of Settings, by name


def convergence_bound_s(settings: Settings, nodes: int) -> float:
    """Return how long views may take to converge after the last fault, derived from the protocol.

    An unsuspected dead member needs 2n - 1 probe intervals to be probed (SWIM 4.3), plus the maximum suspicion timeout.
    A live member that was declared failed waits for a retry at the longest backoff. Both may need a slow sync, which
    starts within 1.5 periods, and log2 n gossip rounds to reach the last observer. The sum is doubled, because one case
    may wait for the other. Awareness stretches timeouts by up to 8, and recovers after as many probes.
    """
    interval_s = settings.probe_interval_s
    suspicion_s = suspicion_shortest_s(settings.suspicion_alpha, nodes, interval_s) * settings.suspicion_beta
    configured_s = max(settings.host_timeout_s or 0.0, settings.restart_grace_s or 0.0)
    detection_s = (2 * nodes - 1) * interval_s + max(suspicion_s, configured_s)
    retry_s = RETRY_LONGEST_INTERVALS * interval_s
    sync_s = 1.5 * sync_period_s(settings.sync_interval_s, nodes)
    gossip_s = (ceil(log2(max(2, nodes))) + 1) * settings.gossip_interval_s
    return 2 * (detection_s + retry_s + sync_s + gossip_s)


class Promises(Protocol):
    """Scenario-specific guarantees, in addition to the laws. `Scenario` implements this."""

    @property
    def false_positives(self) -> FalsePositivePolicy:
        """Which running members must not be declared failed."""

    @property
    def judge(self) -> Callable[[Run], Iterator[str]] | None:
        """Checks a finished run, and yields a message for each broken promise."""


class Run:
    """The execution of a plan, and its findings."""

    def __init__(
        self,
        plan: Plan,
        promises: Promises,
        *,
        checkers: Sequence[type[Checker]] = ALL_CHECKERS,
        report_progress: Callable[[float, float], None] | None = None,
    ) -> None:
        """`report_progress` receives the elapsed virtual seconds and the estimated total."""
        self.plan, self._promises = plan, promises
        self.settings = profile_settings(plan)
        latency = Latency.tail(plan.typical_s, plan.longest_s)
        self.world = World(plan.seed, self.settings, latency=latency, transport=_transport(plan))
        self.watch = Watch(self.world, tuple(checkers))
        self.false_positives = FalsePositives(self.world, self.watch.report, promises.false_positives)
        self.watch.checkers.append(self.false_positives)
        self.recorder = Recorder(self.world)
        self.world.watch(self.watch)
        self.world.watch(self.recorder)
        self.began_at = 0.0
        """Virtual time at which setup ended. The plan's times are relative to this."""
        self.calm_at = 0.0
        """Virtual time at which all faults were undone."""
        self.converged_s: float | None = None
        self._report_progress = report_progress

    @property
    def nodes(self) -> list[Node]:
        """All nodes, running or not, by index."""
        return self.world.nodes

    def carry_out(self, command: str) -> Result:
        """Run the plan from beginning to end."""
        began = time.perf_counter()
        self._begin()
        self._trouble()
        self._calm_down()
        judge, now = self._promises.judge, self.world.now
        broken = [Violation("promise", now, "", text) for text in (judge(self) if judge else ())]
        self._await_watch_ring()
        violations = self.watch.finish() + broken
        self.recorder.finish()
        return self.result(violations, time.perf_counter() - began, command)

    def result(self, violations: list[Violation], wall_s: float, command: str) -> Result:
        """Return the result so far, even after an error."""
        counts = {
            "false_alarms": self.false_positives.false_alarms,
            "healthy_false_alarms": self.false_positives.healthy_false_alarms,
            "audits": self.watch.audits,
        }
        if self.converged_s is not None:
            counts["converged_ms"] = round(self.converged_s * 1000)
        self.recorder.counts.update(counts)
        return self.recorder.result(self.plan, violations, wall_s, command)

    # --- setup ----------------------------------------------------------------------------------

    def _begin(self) -> None:
        world, plan = self.world, self.plan
        clocks = [self._clock() for _ in range(plan.nodes)]
        if plan.beginning == "settled":
            world.settled(plan.nodes, clocks)
        else:
            for index in range(plan.nodes):
                world.at(0.0 if plan.beginning == "alone" else 0.05 * index, self._starter(clocks[index]))
            world.run(0.05 * plan.nodes)
        if plan.beginning == "joined":
            for place, node in enumerate(world.nodes[1:], 1):
                world.join(node, world.nodes[0])
                if place % JOINS_AT_ONCE == 0:
                    world.run(1.0)
            if world.run_until(self.is_one_view, BEGIN_LONGEST_S, CALM_STEP_S) is None:
                self.watch.report("beginning", world.now, None, f"views did not converge within {BEGIN_LONGEST_S:g} s")
            world.run(2 * self.settings.probe_interval_s)
        self.began_at = world.now
        self.recorder.begin()

    def _clock(self) -> Clock:
        rng, drift = self.world.rng, self.plan.drift
        clock = Clock()
        if drift:
            clock.rate = 1.0 + drift * (2 * rng.random() - 1)
            clock.offset_s = rng.random() * 1e6
            clock.wall_offset_s = (2 * rng.random() - 1) * 60.0
        if self.plan.uptime_s:
            clock.offset_s = rng.random() * self.plan.uptime_s
        return clock

    def _starter(self, clock: Clock) -> Callable[[], None]:
        return lambda: _start(self.world, clock)

    # --- faults ---------------------------------------------------------------------------------

    def _trouble(self) -> None:
        world = self.world
        for planned in self.plan.faults:
            world.at(self.began_at + planned.at, self._applier(planned.fault))
        end = self.began_at + self.plan.troubled_s
        step = max(1.0, (end - world.now) / 200)
        while world.now < end:
            world.run(min(step, end - world.now))
            if self._report_progress is not None:
                self._report_progress(world.now, end)

    def _applier(self, fault: Fault) -> Callable[[], None]:
        return _FaultApplier(self, fault)

    # --- recovery -------------------------------------------------------------------------------

    def _calm_down(self) -> None:
        """Clear all network faults and wait for the views to converge."""
        world = self.world
        world.network.calm()
        self.calm_at = world.now
        world.notify("calm", None, "all faults are undone")
        bound_s = convergence_bound_s(self.settings, len(world.nodes))
        self.converged_s = world.run_until(self.is_settled, bound_s, CALM_STEP_S)
        if self.converged_s is None:
            self.watch.report(
                "convergence", world.now, None, f"{bound_s:.0f} s after the faults were cleared: {self.disagreement()}"
            )

    def _await_watch_ring(self) -> None:
        """Wait until every member is watched. With backoff, that can take much longer than the views need to agree."""
        if self.converged_s is None or not any(isinstance(checker, WatchRing) for checker in self.watch.checkers):
            return
        world, bound_s = self.world, ring_bound_s(self.settings)

        def defect() -> str | None:
            return next(ring_defects(world, self.members), None)

        if world.run_until(lambda: defect() is None, bound_s, CALM_STEP_S) is None:
            self.watch.report(WatchRing.name, world.now, None, f"{bound_s:.0f} s after the views agreed: {defect()}")

    # --- final checks ---------------------------------------------------------------------------

    @property
    def members(self) -> list[Node]:
        """The running nodes that have not left and were not revoked by another member."""
        standing = [node for node in self.world.nodes if node.running and not node.engine.standing.has_left]
        return _without_revoked(standing) if len(self.world.revocations) else standing

    def is_one_view(self) -> bool:
        """Return whether all expected members list each other as alive."""
        members = self.members
        roots = {node.engine.membership.hash.digest for node in members}
        return len(roots) <= 1 and all(node.engine.membership.live_count == len(members) for node in members)

    def is_settled(self) -> bool:
        """Return whether all views are equal and correct, and no event, query or message is outstanding."""
        return self.is_one_view() and next(self.disagreements(), None) is None

    def disagreement(self) -> str:
        """Describe one remaining difference between views."""
        return next(self.disagreements(), "the view hashes differ although the member lists are equal")

    def disagreements(self) -> Iterator[str]:
        """Compare member lists with the ground truth. Large clusters are sampled, as equal hashes imply equal views."""
        members = self.members
        for observer in members if len(members) <= COMPARED_MAX else members[:COMPARED_OF_MANY]:
            membership = observer.engine.membership
            for subject in members:
                held = membership.get(subject.id)
                if held is None or held.status is not Status.ALIVE:
                    seen = "unknown" if held is None else held.status.value
                    yield f"{subject.name} is running, but is {seen} at {observer.name}"
                elif held.address != subject.address:
                    yield f"{observer.name} lists {subject.name} at {held.address} instead of {subject.address}"
            if membership.live_count != len(members):
                yield f"{observer.name} counts {membership.live_count} live members, but there are {len(members)}"
            if len(self.world.revocations) and (text := _different_revocations(observer, members[0])):
                yield text
            yield from self._other_facts(observer, members)
        yield from self.world.messaging.outstanding(members)

    def _other_facts(self, observer: Node, members: list[Node]) -> Iterator[str]:
        """Compare stored facts with those that their owners published, ignoring attackers."""
        facts = observer.engine.membership.facts
        for subject in members:
            if not subject.disk.facts and not facts.of(subject.id):
                continue
            held = {key: fact.value for key, fact in facts.of(subject.id).items() if fact.value}
            if held != subject.disk.facts and subject.index not in self.world.equivocators:
                published = subject.disk.facts
                key = min(k for k in held.keys() | published.keys() if held.get(k) != published.get(k))
                value = f"{held.get(key)!r:.40}"
                yield f"{observer.name} stores {value} for {key!r} of {subject.name}, which published a different value"


class _FaultApplier:
    """Applies a fault at its scheduled time, and marks the affected nodes as unhealthy."""

    def __init__(self, run: Run, fault: Fault) -> None:
        self._run, self._fault = run, fault

    def __call__(self) -> None:
        run, fault = self._run, self._fault
        run.recorder.see_fault(fault)
        run.false_positives.see_fault(fault)
        run.world.disturbed = True
        fault.apply(run.world)


def _without_revoked(standing: list[Node]) -> list[Node]:
    """Filter out revoked nodes, ignoring revocations issued by nodes that are themselves revoked.

    This iterates, because a node unaware of its own revocation may issue revocations that no other node receives.
    """
    members = standing
    for _ in range(ROUNDS_MAX):
        newest: dict[MemberId, Revocation] = {}
        for node in members:
            for word in node.engine.membership.revocations.listing():
                held = newest.get(word.subject)
                if held is None or revocation_rank(word) > revocation_rank(held):
                    newest[word.subject] = word
        inside = [node for node in standing if node.id not in newest or not newest[node.id].revoked]
        if inside == members:
            break
        members = inside
    return members


def _different_revocations(one: Node, other: Node) -> str:
    """Describe a difference between two members' revocations."""
    words, others = ({w.subject: w for w in node.engine.membership.revocations.listing()} for node in (one, other))
    for id in sorted(words.keys() | others.keys()):
        held, there = words.get(id), others.get(id)
        if held is None or there is None or held.raw != there.raw:
            return f"{one.name} and {other.name} store different revocations for {id.hex()}"
    return ""


def _start(world: World, clock: Clock) -> None:
    world.add(clock=clock)


def _transport(plan: Plan) -> Callable[[World], Transport]:
    if plan.encode:
        return SealedTransport
    return ObjectTransport
