"""The promises about instances. They hold for every answer that a watcher gets, however briefly it lasts.

Like `oracle`, this module takes no rule from the product.
"""

from collections.abc import Collection, Iterator

from shoal.simulations.histories import bounds
from shoal.simulations.histories.truth import Member, Truth
from shoal.simulations.histories.view import LIVE, Answer, Instance

SHOWN_MAX = 3

Breaches = Iterator[tuple[str, str]]
"""Rules, each with what was observed."""


class Answers:
    """What one process has said about one member's instances of one service."""

    def __init__(self, owner: Member, truth: Truth) -> None:
        self._owner = owner
        self._truth = truth
        self._listed: frozenset[Instance] = frozenset()
        self._deleted: set[Instance] = set()
        """The instances whose removal it has shown."""
        self._absence: tuple[str, float] | None = None
        """Whether it last listed the owner as failed or as left, and when."""

    def check(self, answer: Answer, *, is_new_process: bool) -> Breaches:
        """Check the next answer. `is_new_process` says that the owner was started after the node last served it."""
        owner = self._owner
        before = self._listed
        # A failed lookup lists nothing anew, so it cannot bring back the instances that went with a verdict.
        self._listed = listed = answer.of(owner.id) & before if answer.is_withheld else answer.of(owner.id)
        status = answer.statuses.get(owner.id)
        if status not in LIVE:
            if status is not None:
                self._absence = (status, self._truth.now)
            return
        registered = owner.instances[answer.service]
        if unhealthy := listed - registered.keys() - owner.removed_at.keys():
            yield "catalog/unhealthy", f"{show(unhealthy)} of {owner.name} is passing, although it never was"
        if revived := listed & self._deleted:
            yield "catalog/revived", f"{show(revived)} of {owner.name} is listed again after its removal"
        self._deleted |= (before - listed) & owner.removed_at.keys()
        if owner.may_seem_in_maintenance:  # the remaining rules are about instances that are left out
            return
        has_excuse = answer.is_partial and self._truth.catalog_limit is not None
        if (dropped := (before - listed) & registered.keys()) and not has_excuse:
            yield "catalog/dropped", f"{show(dropped)} is no longer listed, although {owner.name} is live and has it"
        if not has_excuse:
            yield from self._deploy_never_empties(before)
        if self._absence is not None:
            yield from self._returning_member_is_current(answer, *self._absence, is_new_process=is_new_process)

    def _deploy_never_empties(self, before: frozenset[Instance]) -> Breaches:
        owner = self._owner
        removed = (before - self._listed) & owner.removed_at.keys()
        if not self._listed and removed - owner.undeployed:
            yield "deploy/emptied", f"nothing follows {show(removed)}, although {owner.name} always had an instance"
        if early := list(filter(self._lacks_successor, removed)):
            yield "deploy/order", f"{show(early)} of {owner.name} is gone before its replacement is listed"

    def _lacks_successor(self, instance: Instance) -> bool:
        """An answer may skip releases, including a last one that was removed without a replacement."""
        while instance in self._owner.successors:
            instance = self._owner.successors[instance]
            if instance in self._listed:
                return False
        return instance not in self._owner.removed_at

    def _returning_member_is_current(
        self, answer: Answer, status: str, absent_at: float, *, is_new_process: bool
    ) -> Breaches:
        owner = self._owner
        settled_at = absent_at - self._truth.seconds(bounds.EARLY)
        returned = f"{owner.name} was listed as {status} at {absent_at:.1f} s"
        outdated = [one for one in self._listed if owner.removed_at.get(one, settled_at) < settled_at]
        if outdated and (status == "left" or not answer.is_partial):
            yield f"returning/{status}", f"{show(outdated)} is passing, although it was removed before {returned}"
        expected = [one for one, since in owner.instances[answer.service].items() if since < settled_at]
        # A member that left or rebooted joins like a new one, whose services may take a moment. `lacking` bounds it.
        is_same_process = status == "failed" and not is_new_process
        if is_same_process and expected and not self._listed and not answer.is_partial:
            yield "returning/denied", f"a complete view lacks {show(expected)}, registered before {returned}"


def show(instances: Collection[Instance]) -> str:
    """Name a few of the instances."""
    names = ", ".join(f"{one.id}:{one.port}" for one in sorted(instances)[:SHOWN_MAX])
    return names if len(instances) <= SHOWN_MAX else f"{names} (and {len(instances) - SHOWN_MAX} more)"
