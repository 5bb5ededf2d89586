"""Checks that a member is removed only by revocation, force-leave, replacement or reaping."""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Changed, ChangeKind
from shoal.protocol.swim.members.membership import LIST_FACTOR_MAX
from shoal.protocol.wire.statement import Eviction, Record, statement_subject
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.checkers.shadow import HeldState, Transition
from shoal.simulations.world import Node, Step

ROUNDING_S = 1e-6


class RemovedWithCause(Checker):
    """A member is removed only if it was revoked, pruned or reaped, or is the oldest of too many departed members."""

    name = "removed-with-cause"

    def see_transition(self, step: Step, transition: Transition) -> None:
        if transition.before is not None and transition.now is None:
            self._check(step, transition, transition.before)

    def _check(self, step: Step, transition: Transition, before: HeldState) -> None:
        membership = step.node.engine.membership
        if membership.revocations.is_revoked(transition.id):
            return
        evictions = [before.entry.eviction, *self._received_evictions(step, transition)]
        if any(eviction is not None and eviction.prune for eviction in evictions):
            return
        is_replaced = membership.names.holder(before.record.name) is not None
        if is_replaced and before.status is Status.SUSPECT and step.kind == "timer":  # its suspicion ended in this step
            return
        was_gone = before.status in (Status.FAILED, Status.LEFT)
        is_gone = was_gone or self._has_left(step, transition) or self._got_verdict(step, transition, before)
        if not is_gone:
            self.violate(step.at, step.node, f"{transition.name} was {before.text()} and was removed without cause")
        elif not (self._had_its_time(step.node, step.at, transition) or self._is_crowded(step.node)):
            self.violate(step.at, step.node, f"{transition.name} was {before.text()} and was reaped too early")

    def _received_evictions(self, step: Step, transition: Transition) -> Iterator[Eviction]:
        for claim in step.claims:
            if isinstance(claim.statement, Eviction) and claim.statement.subject == transition.id:
                yield claim.statement
        if step.kind == "force-leave":  # signed in this very step
            yield from (e for e in (self._signed(step, transition),) if e is not None)

    def _signed(self, step: Step, transition: Transition) -> Eviction | None:
        for _, (broadcast, _) in step.node.engine.gossip.queue._fewest_first():
            statement = getattr(broadcast, "statement", None)
            if isinstance(statement, Eviction) and statement.subject == transition.id:
                return statement
        return None

    def _has_left(self, step: Step, transition: Transition) -> bool:
        return any(
            isinstance(claim.statement, Record)
            and claim.statement.has_left
            and statement_subject(claim.statement) == transition.id
            for claim in step.claims
        )

    def _got_verdict(self, step: Step, transition: Transition, before: HeldState) -> bool:
        """Return whether this step published the end of a suspicion: a failure, or a leave if it was forced."""
        verdict = ChangeKind.FAILED if before.entry.eviction is None else ChangeKind.LEAVE
        changes = (effect.change for effect in step.effects if type(effect) is Changed)
        is_published = any(change.id == transition.id and change.kind is verdict for change in changes)
        return before.status is Status.SUSPECT and is_published

    def _had_its_time(self, node: Node, at: float, transition: Transition) -> bool:
        forgotten = node.engine.membership.forgotten(transition.id)
        return forgotten is not None and node.now(at) - forgotten[1] >= node.settings.reap_after_s - ROUNDING_S

    def _is_crowded(self, node: Node) -> bool:
        """Return whether the list has too many departed members, so that the oldest are evicted."""
        return len(node.engine.membership._gone) >= LIST_FACTOR_MAX * node.settings.members_max
