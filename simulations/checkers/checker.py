"""The base class of checkers. Each checks one law, through hooks that watch.py calls."""

from collections.abc import Callable, Sequence

from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Accusation, Record
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Node, Step, World

Report = Callable[[str, float, Node | None, str], None]


class Checker:
    """Checks the law stated in the first sentence of its docstring. Subclasses override the hooks that they need.

    Hooks are not called for current or former attackers, whose engine is not the production class.
    """

    name = ""

    def __init__(self, world: World, report: Report) -> None:
        self.world = world
        self.report = report
        self._excused: set[MemberId] = set()

    def violate(self, at: float, node: Node | None, text: str) -> None:
        """Report that the law was broken."""
        self.report(self.name, at, node, text)

    def excuse(self, node: Node) -> None:
        """Check only signatures for this node, because an attacker signs statements that its engine does not."""
        self._excused.add(node.id)

    def is_excused(self, id: MemberId) -> bool:
        """Return whether a member may equivocate, or sign statements that its engine did not."""
        if id in self._excused:
            return True
        node = self.world.find(id)
        return node is not None and node.index in self.world.equivocators

    # --- steps: only those that brought a claim or had an effect, and requests -------------------

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Check one input of one engine; `touched` are the members that it may have changed."""

    def see_transition(self, step: Step, transition: Transition) -> None:
        """Check a change of one member's state."""

    def see_change(self, step: Step, change: Change) -> None:
        """Check one change that the engine published."""

    def see_outcome(self, step: Step, transitions: Sequence[Transition], changes: Sequence[Change]) -> None:
        """Check a step's transitions together with its published changes, if it has any."""

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        """Check a node's new record. `before` is its previous one, possibly from before a restart."""

    # --- between steps --------------------------------------------------------------------------

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Handle an action on a node or the network."""

    def see_silent(self, node: Node, transition: Transition) -> None:
        """Check a change that `audit` found and that no step accounts for."""

    def audit(self, node: Node) -> None:
        """Check the whole state of one running node."""

    def finish(self) -> None:
        """Check the world when the run is over."""


def signs_accusation(step: Step, change: Change) -> bool:
    """Return whether the step's node raised the accusation in a change, rather than just receiving it."""
    if change.kind is not ChangeKind.SUSPECT or change.evidence is None or change.evidence.by != step.node.id:
        return False
    return not any(
        isinstance(claim.statement, Accusation)
        and claim.statement.subject == change.id
        and claim.statement.accuser == step.node.id
        for claim in step.claims
    )
