"""An operator's decisions: revocations, reinstatements, invitations, and the terms of the license."""

from dataclasses import replace
from typing import ClassVar

from shoal.node.cluster.seeds import PASSING_REFUSALS_S
from shoal.protocol.swim.effects import JoinEnded
from shoal.protocol.swim.members.admission import Terms
from shoal.simulations.faults.joining import Attempts
from shoal.simulations.faults.process import NodeFault
from shoal.simulations.world import World
from shoal.simulations.world.node import Node


class MemberFault(NodeFault, frozen=True):
    """An action that one node takes on another."""

    can_cause_false_positives: ClassVar[bool] = False
    subject: int

    def apply_to(self, world: World, node: Node) -> None:
        """Apply the fault if the node is running and the subject is a different, existing node."""
        if node.running and self.subject < len(world.nodes) and world.nodes[self.subject].id != node.id:
            self.decide(world, node, world.nodes[self.subject])

    def decide(self, world: World, node: Node, subject: Node) -> None:
        raise NotImplementedError


class RevocationFault(MemberFault, frozen=True):
    """A revocation or reinstatement: the members drop all messages of a revoked node."""

    can_cause_false_positives: ClassVar[bool] = True

    @property
    def concerns(self) -> tuple[int, ...]:
        return (self.subject,)


class Revoke(RevocationFault, frozen=True):
    """Have a member revoke another."""

    def decide(self, world: World, node: Node, subject: Node) -> None:
        """Sign it, even if the subject is revoked already."""
        world.revoke(node, subject.id)

    def text(self) -> str:
        return f"n{self.node} revokes n{self.subject}"


class Reinstate(RevocationFault, frozen=True):
    """Make a member reinstate another. This alone does not make the subject rejoin."""

    def decide(self, world: World, node: Node, subject: Node) -> None:
        """Sign the reinstatement, even if the subject was never revoked."""
        world.revoke(node, subject.id, revoked=False)

    def text(self) -> str:
        return f"n{self.node} reinstates n{self.subject}"


class Invite(MemberFault, frozen=True):
    """Make a member invite another, as an operator would. Retries for 30 s or until the subject refuses."""

    def decide(self, world: World, node: Node, subject: Node) -> None:
        _Inviting(world, node, subject).attempt()

    @property
    def lasts_s(self) -> float:
        """The retry period."""
        return PASSING_REFUSALS_S

    def text(self) -> str:
        return f"n{self.node} invites n{self.subject}"


class Renew(NodeFault, frozen=True):
    """Give one node a renewed file for the same license."""

    can_cause_false_positives: ClassVar[bool] = False
    seats: int | None
    expired: bool = False

    def apply_to(self, world: World, node: Node) -> None:
        """Change the terms of a running process; one that starts later reads the seats from its settings."""
        node.settings = replace(node.settings, seats=self.seats)
        if node.running:
            node.engine.change_terms(Terms(node.settings.license_id, self.seats, self.expired))
            world.notify("renew", node, f"{self.seats} seats{', expired' if self.expired else ''}")

    def text(self) -> str:
        return f"n{self.node}'s license has {self.seats} seats" + (", and has expired" if self.expired else "")


class _Inviting(Attempts):
    """Invitation attempts, which end on success, on a permanent rejection, or when the inviter exits."""

    def __init__(self, world: World, node: Node, subject: Node) -> None:
        super().__init__(world, node)
        self._subject = subject
        self._ends_at = world.now + PASSING_REFUSALS_S

    @property
    def is_over(self) -> bool:
        return super().is_over or self.world.now > self._ends_at

    def dial(self) -> int:
        return self.world.invite(self.node, self._subject)

    def handle_failure(self, ended: JoinEnded) -> None:
        if ended.refusal is None or not ended.refusal.is_final:
            self.retry()
