"""Checks for false positives. Each scenario chooses which members must never be declared failed."""

from dataclasses import dataclass
from enum import Enum

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.verdict import grace_s
from shoal.simulations.faults import Fault
from shoal.simulations.world import Node, Step, World


@dataclass(frozen=True, slots=True)
class Outage:
    """The gap between a process's exit and its restart."""

    incarnation: int
    """The last incarnation of the process that exited."""
    exceeded_grace: bool
    """Whether it outlasted the restart or stop grace period. A shorter outage must not be a failure anywhere."""
    over_at: float

    def explains(self, change: Change, at: float, news_s: float) -> bool:
        """Return whether a verdict is justified: it concerns the old process and precedes news of the restart."""
        return change.incarnation <= self.incarnation and self.exceeded_grace and at < self.over_at + news_s


class FalsePositivePolicy(Enum):
    """Which running members must never be declared failed."""

    ALL = "no running member is declared failed by any node"
    UNHARMED = "no healthy member is declared failed by another healthy member"
    NOBODY = "running members may be wrongly declared failed"


class FalsePositives(Checker):
    """No running member is declared failed, apart from the exceptions that the scenario allows."""

    name = "spared"

    def __init__(self, world: World, report: Report, spared: FalsePositivePolicy) -> None:
        super().__init__(world, report)
        self._spared = spared
        self._harmed_until: dict[int, float] = {}
        self._all_harmed_until = 0.0
        self._down_since: dict[int, float] = {}
        self._outages: dict[int, Outage] = {}
        self.false_alarms = 0
        """Failures declared for running members (FP in the Lifeguard paper)."""
        self.healthy_false_alarms = 0
        """The subset declared by healthy observers (FP- in the paper)."""

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record exits and restarts."""
        if kind == "crash" and node is not None:
            self._down_since[node.index] = at
        elif kind == "restart" and node is not None:  # the node still has its old engine
            lasted_s = at - self._down_since.get(node.index, at)
            allowed_s = grace_s(node.settings) and max(grace_s(node.settings), node.engine.local.record.stop_grace_s)
            self._outages[node.index] = Outage(node.engine.local.incarnation, lasted_s > allowed_s, at)

    def see_fault(self, fault: Fault) -> None:
        """Mark a fault's nodes as unhealthy until the fault and any suspicion that it caused have ended."""
        if not fault.can_cause_false_positives:
            return
        until = self.world.now + fault.lasts_s + self.aftermath_s
        if not fault.concerns:
            self._all_harmed_until = max(self._all_harmed_until, until)
        for index in fault.concerns:
            self._harmed_until[index] = max(self._harmed_until.get(index, 0.0), until)

    @property
    def aftermath_s(self) -> float:
        """The maximum suspicion timeout at the worst awareness."""
        settings = self.world.settings
        return settings.suspicion_alpha * settings.suspicion_beta * settings.probe_interval_s * 2

    def is_harmed(self, node: Node) -> bool:
        """Return whether a node may still be affected by a fault."""
        return self.world.now < max(self._all_harmed_until, self._harmed_until.get(node.index, 0.0))

    def see_change(self, step: Step, change: Change) -> None:
        """Count failures of running members, except revoked ones, which get no responses.

        A restarted member may be declared failed until news of the restart can have arrived, because that verdict is
        about the old process.
        """
        if change.kind is not ChangeKind.FAILED or change.status is not Status.FAILED:
            return
        subject, is_out = self.world.find(change.id), self.world.revocations.is_revoked
        if subject is None or not subject.running or is_out(subject.id) or is_out(step.node.id):
            return
        outage = self._outages.get(subject.index)
        if outage is None or not outage.explains(change, step.at, self.world.settings.probe_interval_s):
            self._count(step, subject)

    def _count(self, step: Step, subject: Node) -> None:
        self.false_alarms += 1
        observer_harmed = self.is_harmed(step.node)
        self.healthy_false_alarms += not observer_harmed
        unharmed = not observer_harmed and not self.is_harmed(subject)
        if self._spared is FalsePositivePolicy.ALL or (self._spared is FalsePositivePolicy.UNHARMED and unharmed):
            self.violate(
                step.at, step.node, f"{subject.name} was declared failed while running; expected: {self._spared.value}"
            )
