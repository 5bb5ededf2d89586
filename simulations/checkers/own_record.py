"""A node's own record: incarnations grow, a running node is alive, and what is published is on disk first."""

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import PersistPresence, PersistReserve, RevocationMerged, Send, StreamSend
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record, Revocation
from shoal.simulations.checkers.checker import Checker, Report
from shoal.simulations.checkers.shadow import Transition
from shoal.simulations.world import Node, Step, World
from shoal.simulations.world.stream import claims_of


class OwnIncarnation(Checker):
    """Every record that a node signs has a higher incarnation than the previous one, even across restarts."""

    name = "own-incarnation"

    def __init__(self, world: World, report: Report) -> None:
        super().__init__(world, report)
        self._lost_disk: set[int] = set()

    def see_event(self, at: float, kind: str, node: Node | None, text: str) -> None:
        """Record which nodes lost their reserve, and so derive their incarnation from the clock alone."""
        if node is not None and kind == "restart" and not text.startswith("with its"):
            self._lost_disk.add(node.index)

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        if step.kind == "start" and step.node.index in self._lost_disk:
            self._lost_disk.discard(step.node.index)
        elif before is not None and now.incarnation <= before.incarnation:
            self.violate(
                step.at,
                step.node,
                f"signed its record at incarnation {now.incarnation} after incarnation {before.incarnation}",
            )


class OwnStatus(Checker):
    """A running node never lists itself as suspect or failed, and lists itself as left only when it has left."""

    name = "own-status"

    def see_transition(self, step: Step, transition: Transition) -> None:
        if transition.id == step.node.id:
            self._check(step.at, step.node)

    def audit(self, node: Node) -> None:
        self._check(self.world.now, node)

    def _check(self, at: float, node: Node) -> None:
        local, member = node.engine.local, node.engine.membership.get(node.id)
        expected = Status.LEFT if node.engine.standing.has_left else Status.ALIVE
        if member is None:
            self.violate(at, node, "is missing from its own member list")
        elif member.status is not expected:
            self.violate(at, node, f"lists itself as {member.status.value}, but is {expected.value}")
        elif member.record is not local.record:
            text = (
                f"lists itself at incarnation {member.record.incarnation}, but its record is at "
                f"{local.record.incarnation}"
            )
            self.violate(at, node, text)


class PersistedFirst(Checker):
    """The engine asks to store an incarnation reserve, leave, rejoin or revocation before it asks to send it."""

    name = "persisted-first"

    def see_own_record(self, step: Step, before: Record | None, now: Record) -> None:
        """Follow a step's effects in the order in which they are carried out.

        Starting always counts as a rejoin, although a stored leave stays on disk until the node has peers.
        """
        disk = step.node.disk
        reserve, left = disk.reserve, disk.left
        if not now.has_left and (before is None or not before.has_left or step.kind == "start"):
            left = False
        for effect in step.effects:
            match effect:
                case PersistReserve():
                    reserve = effect.incarnation
                case PersistPresence():
                    left = effect.left
                case Send() | StreamSend() if _sends_record(effect, now) and not self._is_safe(
                    step, now, reserve, left
                ):
                    return
        self._is_safe(step, now, reserve, left)

    def see_step(self, step: Step, touched: tuple[MemberId, ...]) -> None:
        """Check that each revocation is stored before it is sent: a restart must not forget it."""
        if not len(step.node.engine.membership.revocations):
            return
        stored = step.node.disk.revocations
        taken: dict[MemberId, bytes] = {}
        for effect in step.effects:
            if type(effect) is RevocationMerged:
                taken[effect.revocation.subject] = effect.revocation.raw
            elif isinstance(effect, Send | StreamSend):
                for claim in effect.packet.claims if isinstance(effect, Send) else claims_of(effect.message):
                    revocation = claim.statement
                    if not isinstance(revocation, Revocation) or taken.get(revocation.subject) == revocation.raw:
                        continue
                    if (held := stored.get(revocation.subject)) is None or held.raw != revocation.raw:
                        self.violate(step.at, step.node, "sent a revocation before storing it on disk")
                        return

    def _is_safe(self, step: Step, record: Record, reserve: int, left: bool) -> bool:
        text = ""
        if record.incarnation >= reserve:
            text = (
                f"sent its record at incarnation {record.incarnation}, but only incarnations below {reserve} are "
                "reserved on disk"
            )
        elif record.has_left and not left:
            text = "sent a leave before storing it on disk"
        elif left and not record.has_left:
            text = "sent a rejoin while its disk still records a leave"
        if text:
            self.violate(step.at, step.node, text)
        return not text


def _sends_record(effect: Send | StreamSend, record: Record) -> bool:
    if isinstance(effect, Send):
        return effect.introduce or any(claim.statement is record for claim in effect.packet.claims)
    return any(claim.statement is record for claim in claims_of(effect.message))
