"""Revocations: a revoked id stays off the list until it is reinstated, and newer ones replace older ones."""

from shoal.protocol.swim.effects import RevocationMerged
from shoal.protocol.swim.members.revocations import REVOCATIONS_MAX, revocation_rank
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Revocation
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Node, Step, World

Taken = dict[MemberId, Revocation]


class RevocationChecker(Checker):
    """Stores the revocations that each process merged, or had on its disk."""

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._taken: dict[tuple[int, int], Taken] = {}

    def merged(self, node: Node) -> Taken:
        """Return the last revocation that a process merged for each ID, starting with those on its disk."""
        key = (node.index, node.life)
        taken = self._taken.get(key)
        if taken is None:
            self._taken.pop((node.index, node.life - 1), None)
            taken = self._taken[key] = dict(node.disk.revocations)
        return taken

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Check each revocation that is merged in this step."""
        if step.kind == "start":
            self.merged(step.node)
        for effect in step.effects:
            if type(effect) is RevocationMerged:
                self.see_revocation(step, effect.revocation, self.merged(step.node))

    def see_revocation(self, step: Step, revocation: Revocation, taken: Taken) -> None:
        """Check a revocation, and store it."""
        taken[revocation.subject] = revocation


class RevokedStayOff(RevocationChecker):
    """A node that has merged a revocation does not list that member until it merges a reinstatement."""

    name = "out-stays-out"

    def see_revocation(self, step: Step, revocation: Revocation, taken: Taken) -> None:
        """Check that the subject is off the list."""
        super().see_revocation(step, revocation, taken)
        if revocation.revoked and step.node.engine.membership.get(revocation.subject) is not None:
            self._check(step.at, step.node, revocation.subject, taken)

    def see_transition(self, step: Step, transition: Transition) -> None:
        """Check members that are new, or change."""
        taken = self._taken.get((step.node.index, step.node.life))
        if taken and transition.now is not None:
            self._check(step.at, step.node, transition.id, taken)

    def audit(self, node: Node) -> None:
        taken = self.merged(node)
        for id in taken:
            if node.engine.membership.get(id) is not None:
                self._check(self.world.now, node, id, taken)

    def _check(self, at: float, node: Node, id: MemberId, taken: Taken) -> None:
        revocation = taken.get(id)
        if revocation is None or not revocation.revoked or id == node.id or _is_full(node):
            return
        subject = self.world.find(id)
        text = (
            f"{subject.name if subject else id.hex()} is listed although it was revoked at version {revocation.version}"
        )
        self.violate(at, node, text)


class RevocationsGrow(RevocationChecker):
    """A node merges a revocation only if it is newer than the last one for that member, and keeps the newest."""

    name = "words-grow"

    def see_revocation(self, step: Step, revocation: Revocation, taken: Taken) -> None:
        """Compare a revocation with the previous one."""
        last = taken.get(revocation.subject)
        if last is not None and revocation_rank(revocation) <= revocation_rank(last) and not _is_full(step.node):
            text = (
                f"merged revocation version {revocation.version} for {self._name(revocation.subject)} after version "
                f"{last.version}"
            )
            self.violate(step.at, step.node, text)
        super().see_revocation(step, revocation, taken)

    def audit(self, node: Node) -> None:
        held = node.engine.membership.revocations
        if _is_full(node):
            return
        taken = self.merged(node)
        for id, revocation in taken.items():
            now = held.get(id)
            if now is None or now.raw != revocation.raw:
                has = "none" if now is None else f"version {now.version}"
                text = f"merged revocation version {revocation.version} for {self._name(id)}, but stores {has}"
                self.violate(self.world.now, node, text)
        if len(held) != len(taken):
            self.violate(self.world.now, node, f"stores {len(held)} revocations, but merged {len(taken)}")

    def _name(self, id: MemberId) -> str:
        subject = self.world.find(id)
        return subject.name if subject else id.hex()


def _is_full(node: Node) -> bool:
    """Return whether a node's revocation store is full, so that the oldest may have been evicted."""
    return len(node.engine.membership.revocations.shared()) >= REVOCATIONS_MAX
