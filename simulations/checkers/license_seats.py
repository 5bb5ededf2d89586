"""Checks that newcomers exceed the licensed seats only in a race or while a partition heals."""

from shoal.protocol.status import Status
from shoal.protocol.swim.members.admission import HEAL_INTERVALS, RACE_EXCESS_MAX, RACE_INTERVALS
from shoal.protocol.ulid import MemberId
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.shadow import HeldState, Transition
from shoal.simulations.world import Node, Step, World

SLACK_S = 1e-6
Key = tuple[int, int]


class Seats(Checker):
    """A list exceeds the licensed seats only by a few concurrent joins, or when a partition heals.

    A member that is in the node's contacts counts as returning, not as a newcomer.
    """

    name = "seats"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._healed_at: dict[Key, float] = {}
        """Local time at which a member last returned, or the node refuted."""
        self._refutations: dict[Key, int] = {}
        self._came: dict[Key, dict[MemberId, float]] = {}

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Store refutations: their accusers may have been cut off from the node."""
        engine = step.node.engine
        if engine.membership.admission.terms.seats is None:
            return
        key, refutations = (step.node.index, step.node.life), engine.counters.refutations
        if self._refutations.setdefault(key, refutations) != refutations:
            self._refutations[key] = refutations
            self._healed_at[key] = step.node.now(step.at)

    def see_outcome(self, step: Step, transitions: object, changes: object) -> None:
        """Check newcomers, once it is known who returned in the same step."""
        seats = step.node.engine.membership.admission.terms.seats
        if seats is None or not isinstance(transitions, list):
            return
        now, key = step.node.now(step.at), (step.node.index, step.node.life)
        came = self._came.setdefault(key, {})
        newcomers = []
        for transition in transitions:
            if _returned(transition.before, transition.now):
                self._healed_at[key] = now
            elif transition.id not in (step.node.id, *step.node.disk.contacts) and _is_new(transition):
                newcomers.append(transition)
                came[transition.id] = now
        if newcomers and (taken := seats_taken(step.node)) > seats:
            self._judge(step, newcomers, taken - seats)

    def _judge(self, step: Step, newcomers: list[Transition], excess: int) -> None:
        node, key = step.node, (step.node.index, step.node.life)
        now, interval_s = node.now(step.at), node.settings.probe_interval_s
        if now - self._healed_at.get(key, float("-inf")) <= HEAL_INTERVALS * interval_s + SLACK_S:
            return
        if excess > RACE_EXCESS_MAX:
            self.violate(step.at, node, f"{newcomers[-1].name} was admitted, exceeding the seat limit by {excess}")
            return
        rivals = [id for id, at in self._came[key].items() if now - at <= RACE_INTERVALS * interval_s + SLACK_S] + [
            node.id
        ]
        admission = node.engine.membership.admission
        for newcomer in newcomers[-excess:]:
            if admission.was_promised(now, newcomer.id):  # this node admitted it while a seat was free
                continue
            namesakes = node.engine.membership.names.ids(newcomer.now.record.name) if newcomer.now else ()
            if any(id > newcomer.id for id in namesakes):  # it was replaced during a partition
                continue
            if not any(rival > newcomer.id for rival in rivals):
                self.violate(step.at, node, f"{newcomer.name} was admitted over the seat limit without a younger rival")


def seats_taken(node: Node) -> int:
    """Count occupied seats directly from the member list: alive, suspect and failed members."""
    return sum(1 for member in node.engine.membership if _holds_seat(HeldState.of(member)))


def _holds_seat(held: HeldState) -> bool:
    """Return whether a member uses a seat. A force-left suspect does not, though a newcomer has yet to confirm it."""
    if held.status is Status.SUSPECT:
        return held.entry.eviction is None
    return held.status is not Status.LEFT


def _is_new(transition: Transition) -> bool:
    before, now = transition.before, transition.now
    if now is None or now.status is Status.LEFT:
        return False
    return before is None or before.record.has_left


def _returned(before: HeldState | None, now: HeldState | None) -> bool:
    """Return whether a member that had failed, or lost its seat, is back with a new incarnation."""
    if before is None or now is None or before.record.has_left or now.incarnation == before.incarnation:
        return False
    return (before.status is Status.FAILED or not _holds_seat(before)) and _holds_seat(now)
