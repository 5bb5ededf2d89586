"""Checks that each observer's view of a member only moves forward, through legal transitions."""

from shoal.protocol.status import Status
from shoal.protocol.swim.members.membership import FORGOTTEN_MAX
from shoal.protocol.ulid import MemberId
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Step, World

GONE = (Status.FAILED, Status.LEFT)
LEGAL: dict[Status, tuple[Status, ...]] = {
    Status.ALIVE: (Status.ALIVE, Status.SUSPECT, Status.LEFT),
    Status.SUSPECT: (Status.SUSPECT, Status.FAILED, Status.LEFT),
    Status.FAILED: (Status.FAILED, Status.LEFT),
    Status.LEFT: (Status.LEFT,),
}
"""Legal transitions within one incarnation. A member must be suspect before it fails."""


class IncarnationGrows(Checker):
    """The incarnation that a node stores for a member never decreases."""

    name = "incarnation-grows"

    def see_transition(self, step: Step, transition: Transition) -> None:
        before, now = transition.before, transition.now
        if before is not None and now is not None and now.incarnation < before.incarnation:
            text = f"{transition.name} went from incarnation {before.incarnation} back to {now.incarnation}"
            self.violate(step.at, step.node, text)


class NoResurrection(Checker):
    """A member that failed, left or was reaped becomes alive or suspect only at a higher incarnation."""

    name = "no-resurrection"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._taken_off: dict[tuple[int, int, MemberId], int] = {}

    def see_transition(self, step: Step, transition: Transition) -> None:
        """Check members that were failed, left or not listed."""
        before, now = transition.before, transition.now
        key = (step.node.index, step.node.life, transition.id)
        if now is None:
            if before is not None and not step.node.engine.membership.revocations.is_revoked(transition.id):
                self._taken_off[key] = before.incarnation  # a revoked member may be reinstated at any incarnation
        elif before is not None:
            if before.status in GONE and now.status not in GONE and now.incarnation <= before.incarnation:
                text = f"{transition.name} was {before.text()} and is now {now.text()}"
                self.violate(step.at, step.node, text)
        elif self._taken_off:
            at = self._taken_off.pop(key, None)
            remembers_all = len(step.node.engine.membership._forgotten) < FORGOTTEN_MAX
            if at is not None and now.incarnation <= at and remembers_all:
                text = f"{transition.name} was removed at incarnation {at} and is {now.text()} again"
                self.violate(step.at, step.node, text)


class LegalStates(Checker):
    """Within one incarnation, a status only moves from alive to suspect to failed, or from any of them to left."""

    name = "legal-states"

    def see_transition(self, step: Step, transition: Transition) -> None:
        before, now = transition.before, transition.now
        if before is None or now is None or now.incarnation != before.incarnation:
            return
        if before.status in GONE and now.status not in GONE:  # NoResurrection checks this case
            return
        if now.status not in LEGAL[before.status]:
            text = f"{transition.name} went from {before.status.value} to {now.text()}"
            self.violate(step.at, step.node, text)
