"""Records a run: counts, detections, view sizes, traffic, and a timeline."""

from collections import Counter
from statistics import median_low

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import (
    Changed,
    ChangeKind,
    Cloned,
    DatagramsBlocked,
    Dial,
    DuplicateFound,
    Expelled,
    FactMerged,
    JoinEnded,
    PathChanged,
    RevocationMerged,
    Send,
    SteppedDown,
)
from shoal.protocol.ulid import MemberId
from shoal.simulations.faults import Fault
from shoal.simulations.plan import Plan
from shoal.simulations.result import Detection, Moment, NodeTraffic, Result, ViewSizes, Violation
from shoal.simulations.world import Node, Step, World

MOMENTS_MAX = 2_000
"""Maximum timeline length. Longer ones are unreadable, and a campaign keeps many."""
VIEWS_MAX = 240
"""Number of points in the plot of view sizes."""
DETECTIONS_MAX = 20_000
COUNTED = {
    ChangeKind.SUSPECT: "suspicions",
    ChangeKind.FAILED: "failures",
    ChangeKind.JOIN: "joins",
    ChangeKind.LEAVE: "leaves",
    ChangeKind.RESTART: "restarts_seen",
    ChangeKind.REAP: "reaps",
    ChangeKind.CONFLICT: "conflicts",
    ChangeKind.ALIVE: "returns_from_suspicion",
    ChangeKind.UPDATE: "updates",
}


class Recorder:
    """A watcher that collects a run's statistics."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.counts: Counter[str] = Counter()
        self.detections: list[Detection] = []
        self.slowest_fact_s: dict[int, float] = {}
        """By node, the longest time from the publication of a fact until the node merged it."""
        self.watch_dials: Counter[tuple[int, MemberId | None]] = Counter()
        """By the index of the dialing node and the ID of the dialed member."""
        self._published_at: dict[bytes, float] = {}
        self._moments: list[Moment] = []
        self._views: list[ViewSizes] = []
        self._died_at: dict[int, float] = {}
        self._sent_before: dict[int, tuple[int, int]] = {}
        self._view_step_s = 1.0
        self._next_view_at = 0.0

    def begin(self) -> None:
        """Start counting traffic, once setup is complete."""
        self._sent_before = {node.index: (node.sent, node.streams_dialled) for node in self._world.nodes}

    # --- watching -------------------------------------------------------------------------------

    def see_fault(self, fault: Fault) -> None:
        """Add a fault to the timeline."""
        self.counts[f"fault_{type(fault).__name__.lower()}"] += 1
        concerned = fault.concerns
        node = self._world.nodes[concerned[0]].name if len(concerned) == 1 else ""
        self._add(Moment(self._world.now, node, "fault", fault.text()))

    def see_step(self, step: Step) -> None:
        """Record changes, and periodically sample the view sizes."""
        for effect in step.effects:
            if isinstance(effect, Send):  # by far the most frequent
                continue
            if isinstance(effect, Changed):
                self._see_change(step, effect)
            elif isinstance(effect, Dial):
                self.counts[f"dials_{effect.purpose.name.lower()}"] += 1
                if effect.purpose is Purpose.WATCH:
                    self.watch_dials[step.node.index, effect.to] += 1
            elif isinstance(effect, FactMerged):
                self._see_fact(step, effect)
            elif isinstance(effect, RevocationMerged):
                self.counts["words_out" if effect.revocation.revoked else "words_in"] += 1
            elif isinstance(effect, Expelled):
                self.counts["expulsions"] += 1
            elif isinstance(effect, DatagramsBlocked):
                self.counts["found_blocked"] += 1
            elif isinstance(effect, PathChanged):
                self.counts[f"found_{effect.condition}"] += 1
            elif isinstance(effect, SteppedDown):
                self.counts["stepped_down"] += 1
            elif isinstance(effect, Cloned | DuplicateFound):
                self.counts["cloned" if isinstance(effect, Cloned) else "twins_found"] += 1
            elif isinstance(effect, JoinEnded) and effect.refusal is not None:
                self.counts[f"refused_{effect.refusal.value}"] += 1
        if step.at >= self._next_view_at:
            self._measure(step.at)

    def _see_change(self, step: Step, effect: Changed) -> None:
        change = effect.change
        self.counts[COUNTED[change.kind]] += 1
        subject = self._world.find(change.id)
        name = subject.name if subject else change.name
        self._add(Moment(step.at, step.node.name, change.kind.value, f"{name} is {change.status.value}", name))
        if change.kind is ChangeKind.FAILED and subject is not None:
            died_at = self._died_at.get(subject.index)
            if died_at is not None and len(self.detections) < DETECTIONS_MAX:
                self.detections.append(Detection(name, step.node.name, step.at - died_at))

    def _see_fact(self, step: Step, effect: FactMerged) -> None:
        if effect.fact is None:
            return
        if step.kind == "fact":
            self._published_at[effect.fact.raw] = step.at
        elif (published_at := self._published_at.get(effect.fact.raw)) is not None:
            index = step.node.index
            self.slowest_fact_s[index] = max(self.slowest_fact_s.get(index, 0.0), step.at - published_at)

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record process exits."""
        self.counts[kind] += 1
        if node is not None and kind == "crash":
            self._died_at[node.index] = at
        elif node is not None and kind == "restart":
            self._died_at.pop(node.index, None)
        elif kind == "calm":
            self._add(Moment(at, "", "fault", text))

    def _measure(self, at: float) -> None:
        sizes = [node.engine.membership.live_count for node in self._world.nodes if node.running]
        if sizes:
            self._views.append(ViewSizes(at, len(sizes), min(sizes), median_low(sizes), max(sizes)))
        if len(self._views) >= VIEWS_MAX:
            self._views = self._views[::2]
            self._view_step_s *= 2
        self._next_view_at = at + self._view_step_s

    def _add(self, moment: Moment) -> None:
        if len(self._moments) < MOMENTS_MAX:
            self._moments.append(moment)

    # --- results --------------------------------------------------------------------------------

    def finish(self) -> None:
        """Add the counters of the engines and the network."""
        world = self._world
        self._measure(world.now)
        for node in world.nodes:
            counters = node.engine.counters
            for name in ("probes", "probe_failures", "refutations", "syncs", "stalls", "corrections", "retries"):
                self.counts[name] += getattr(counters, name)
            self.counts["watches_closed"] += counters.watches_closed
            self.counts["dropped_arrivals"] += node.dropped
            self.counts["datagrams"] += node.sent
        self.counts.update(world.network.counts)
        self.counts.update(world.messaging.counts)
        self.counts["convictions"] += world.mute_count

    def result(self, plan: Plan, violations: list[Violation], wall_s: float, command: str) -> Result:
        """Return all that was recorded."""
        world = self._world
        return Result(
            scenario=plan.scenario,
            seed=plan.seed,
            nodes=plan.nodes,
            profile=plan.profile,
            digest=world.digest.hexdigest(),
            violations=tuple(violations),
            counts=dict(sorted(self.counts.items())),
            virtual_s=world.now,
            wall_s=wall_s,
            events=world.schedule.events,
            command=command,
            encode=plan.encode,
            options=dict(plan.options),
            detections=tuple(self.detections),
            views=tuple(self._views),
            traffic=tuple(self._traffic()),
            timeline=tuple(self._moments),
        )

    def _traffic(self) -> list[NodeTraffic]:
        before = self._sent_before
        return [
            NodeTraffic(
                node.name,
                node.sent - before.get(node.index, (0, 0))[0],
                node.streams_dialled - before.get(node.index, (0, 0))[1],
            )
            for node in self._world.nodes
        ]
