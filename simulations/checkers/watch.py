"""The watcher that dispatches a run's steps to the hooks that each checker implements."""

from collections.abc import Callable
from typing import Any

from shoal.protocol.swim.effects import Change, Changed, OthersDropped
from shoal.protocol.swim.engine import Engine
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record, statement_subject
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.checkers.shadow import Shadow
from shoal.simulations.result import Violation
from shoal.simulations.world import Node, Step, World

VIOLATIONS_MAX = 100
"""Maximum number of violations kept per run. Later ones usually repeat the first."""
AUDIT_PERIOD_S = 5.0
"""Virtual seconds between audits of the full state. Steps are checked as they happen."""
AUDIT_ROWS_MAX = 1_000
"""Member entries checked per audit. This covers thirty nodes; larger worlds are audited in rotation."""
FINAL_ROWS_MAX = 100_000
"""Member entries checked in the final audit."""
ROUTINE = frozenset(("packet", "timer", "stream"))
"""Kinds of steps that are skipped if they have no claims and no effects."""
HOOKS = ("see_step", "see_transition", "see_change", "see_outcome", "see_own_record", "see_silent", "audit")

Hook = Callable[..., None]


class Watch:
    """Feeds a run to the checkers and collects violations. More may be appended to `checkers` before the run."""

    def __init__(self, world: World, checkers: tuple[type[Checker], ...]) -> None:
        self._world = world
        self.violations: list[Violation] = []
        self.dropped = 0
        """The number of violations that were dropped."""
        self.audits = 0
        self.checkers = [checker(world, self.report) for checker in checkers]
        self._shadow = Shadow()
        self._own_records: dict[int, Record] = {}
        """The last record of each node."""
        self._attacking: set[tuple[int, int]] = set()
        """Current and former attackers, with their `Node.life`."""
        self._hooks: dict[str, list[Hook]] = {}
        self._hooked = -1
        self._audit_at = AUDIT_PERIOD_S
        self._next_audited = 0

    def report(self, checker: str, at: float, node: Node | None, text: str) -> None:
        """Store a violation."""
        if len(self.violations) >= VIOLATIONS_MAX:
            self.dropped += 1
            return
        self.violations.append(Violation(checker, at, node.name if node else "", text))

    def excuse(self, node: Node) -> None:
        """Exempt a node in all checkers."""
        for checker in self.checkers:
            checker.excuse(node)

    # --- watching -------------------------------------------------------------------------------

    def see_step(self, step: Step) -> None:
        """Pass a step to every checker, and run an audit every few seconds."""
        if self._hooked != len(self.checkers):
            self._hook()
        if (step.effects or step.claims or step.kind not in ROUTINE) and self.checkers:
            self._show(step)
        if step.at >= self._audit_at:
            self._audit_at = step.at + AUDIT_PERIOD_S
            self.audit()

    def _show(self, step: Step) -> None:
        node, hooks = step.node, self._hooks
        if self._is_attacker(node):
            return
        changes = []
        for effect in step.effects:
            if type(effect) is Changed:
                changes.append(effect.change)
            elif type(effect) is OthersDropped:
                self._shadow.drop_others(node)
        touched = _touched_by(step, changes) if changes or step.claims else (node.id,)
        transitions = self._shadow.compare(node, touched)
        record = node.engine.local.record
        last = self._own_records.get(node.index)
        if last is not record:
            self._own_records[node.index] = record
            for hook in hooks["see_own_record"]:
                hook(step, last, record)
        for hook in hooks["see_step"]:
            hook(step, touched)
        for transition in transitions:
            for hook in hooks["see_transition"]:
                hook(step, transition)
        for change in changes:
            for hook in hooks["see_change"]:
                hook(step, change)
        if changes or transitions:
            for hook in hooks["see_outcome"]:
                hook(step, transitions, changes)

    def _is_attacker(self, node: Node) -> bool:
        if type(node.engine) is Engine:
            return bool(self._attacking) and (node.index, node.life) in self._attacking
        if (node.index, node.life) not in self._attacking:
            self._attacking.add((node.index, node.life))
            self.excuse(node)
        return True

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        for checker in self.checkers:
            checker.see_event(at, kind, node, text)

    # --- audits ---------------------------------------------------------------------------------

    def audit(self, rows_max: int = AUDIT_ROWS_MAX) -> None:
        """Audit running nodes in rotation, up to the limit on member entries."""
        if self._hooked != len(self.checkers):
            self._hook()
        self.audits += 1
        if not self.checkers:
            return
        nodes, rows = self._world.nodes, 0
        for _ in range(len(nodes)):
            if rows >= rows_max:
                break
            node = nodes[self._next_audited % len(nodes)]
            self._next_audited = (self._next_audited + 1) % len(nodes)
            if node.running and not self._is_attacker(node):
                rows += len(node.engine.membership)
                self._audit(node)

    def _audit(self, node: Node) -> None:
        for transition in self._shadow.silent(node):
            for hook in self._hooks["see_silent"]:
                hook(node, transition)
        for hook in self._hooks["audit"]:
            hook(node)

    def finish(self) -> list[Violation]:
        """Run a final audit and return all violations."""
        self.audit(FINAL_ROWS_MAX)
        for checker in self.checkers:
            checker.finish()
        return self.violations

    def _hook(self) -> None:
        """Index the checkers by hook, so that each step calls only the hooks that are overridden."""
        self._hooked = len(self.checkers)
        for name in HOOKS:
            plain: Any = getattr(Checker, name)
            asking = [checker for checker in self.checkers if getattr(type(checker), name) is not plain]
            self._hooks[name] = [getattr(checker, name) for checker in asking]


def _touched_by(step: Step, changes: list[Change]) -> tuple[MemberId, ...]:
    """Return the distinct subjects of a step's claims and changes in order, with the node itself last."""
    ids = [statement_subject(claim.statement) for claim in step.claims]
    ids += [change.id for change in changes]
    return tuple(dict.fromkeys((*ids, step.node.id)))
