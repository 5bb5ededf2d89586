"""Checks that published events report every change and nothing else."""

from collections.abc import Sequence

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Change, Changed, ChangeKind, OthersDropped
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Record
from shoal.simulations.checkers.checker import Checker
from shoal.simulations.checkers.shadow import HeldState, Transition
from shoal.simulations.world import Node, Step

ALIVE, SUSPECT, FAILED, LEFT = Status.ALIVE, Status.SUSPECT, Status.FAILED, Status.LEFT
LIVE, GONE = (ALIVE, SUSPECT), (FAILED, LEFT)
FOLLOWS: dict[ChangeKind, tuple[tuple[Status | None, ...], tuple[Status, ...]]] = {
    ChangeKind.JOIN: ((None, SUSPECT, *GONE), (ALIVE,)),
    ChangeKind.SUSPECT: ((None, *LIVE, *GONE), (SUSPECT,)),
    ChangeKind.ALIVE: ((SUSPECT,), (ALIVE,)),
    ChangeKind.FAILED: ((SUSPECT,), (FAILED,)),
    ChangeKind.LEAVE: ((*LIVE, FAILED), (LEFT,)),
    ChangeKind.RESTART: (LIVE, (ALIVE,)),
    ChangeKind.UPDATE: (LIVE, LIVE),
    ChangeKind.CONFLICT: (LIVE, LIVE),
    ChangeKind.REAP: ((None, *GONE), GONE),
}
"""For each kind of event, the allowed statuses before it (None if unlisted) and after it."""


class PublishedChanges(Checker):
    """Every change to a member emits an event in the same step, and the event matches the member list."""

    name = "published-changes"

    def see_outcome(self, step: Step, transitions: Sequence[Transition], changes: Sequence[Change]) -> None:
        """Compare published changes with actual ones, member by member; a node's own state is left out."""
        own = step.node.id
        published: dict[MemberId, list[Change]] = {}
        for change in _standing(step, changes):
            if change.id != own:
                published.setdefault(change.id, []).append(change)
        happened = {transition.id: transition for transition in transitions}
        for id, changes_of_id in published.items():
            self._check_changes(step, happened.get(id) or _unchanged(step.node, id), changes_of_id)
        for id, transition in happened.items():
            if id != own and not _is_published(transition, {change.kind for change in published.get(id, ())}):
                self.violate(step.at, step.node, f"{_text(transition)}, but no event was published")

    def see_silent(self, node: Node, transition: Transition) -> None:
        """Report a member that changed in a step without an event about it."""
        if transition.id != node.id:
            self.violate(self.world.now, node, f"{_text(transition)} in an unrelated step, without an event")

    def _check_changes(self, step: Step, transition: Transition, changes: list[Change]) -> None:
        status = transition.before.status if transition.before else None
        for change in changes:
            after, tells = FOLLOWS[change.kind]
            if status not in after or change.status not in tells:
                was = status.value if status else "not on the list"
                text = (
                    f"{change.name} was {was}, but {change.kind.value} was published with status {change.status.value}"
                )
                self.violate(step.at, step.node, text)
                return
            status = None if change.kind is ChangeKind.REAP else change.status
        last, now = changes[-1], transition.now
        if (now.status if now else None) is not status:
            text = (
                f"{last.name} is {now.text() if now else 'not on the list'}, but the last event was {last.kind.value}"
            )
        elif now is not None and not _is_as_published(last, now):
            text = (
                f"{last.name} is {now.text()}, but {last.kind.value} was published with incarnation {last.incarnation}"
            )
        else:
            return
        self.violate(step.at, step.node, text)


def _standing(step: Step, changes: Sequence[Change]) -> Sequence[Change]:
    """Return the changes that a step published after it last cleared the member list, if it did."""
    drops = [place for place, effect in enumerate(step.effects) if type(effect) is OthersDropped]
    if not drops:
        return changes
    return [effect.change for effect in step.effects[drops[-1] :] if type(effect) is Changed]


def _unchanged(node: Node, id: MemberId) -> Transition:
    member = node.engine.membership.get(id)
    held = HeldState.of(member) if member is not None else None
    return Transition(id, held, held)


def _is_as_published(last: Change, now: HeldState) -> bool:
    """Compare a state with its event. An alive member that only raised its incarnation needs no event."""
    if last.address != now.record.address:
        return False
    return last.incarnation == now.incarnation or (last.incarnation < now.incarnation and now.status is ALIVE)


def _is_published(transition: Transition, kinds: set[ChangeKind]) -> bool:
    before, now = transition.before, transition.now
    if now is None:
        return ChangeKind.REAP in kinds
    if before is None:
        return now.status is LEFT or bool(kinds & {ChangeKind.JOIN, ChangeKind.SUSPECT})
    if before.status is not now.status:
        return bool(kinds - {ChangeKind.CONFLICT, ChangeKind.UPDATE})
    if now.status in GONE or before.record is now.record:
        return True
    is_newer = before.incarnation != now.incarnation
    # Users have not seen this member join, so they have nothing to update. The join will bring its latest record.
    if is_newer and not before.is_announced and not now.is_announced:
        return ChangeKind.SUSPECT in kinds
    if is_newer and before.record.start != now.record.start:
        return bool(kinds & {ChangeKind.RESTART, ChangeKind.JOIN})
    same = _content(before.record) == _content(now.record)
    return same or bool(kinds & {ChangeKind.UPDATE, ChangeKind.RESTART, ChangeKind.JOIN})


def _content(record: Record) -> tuple[object, ...]:
    return record.name, record.address, record.tags, record.display_name, record.version, record.license_id


def _text(transition: Transition) -> str:
    before, now = transition.before, transition.now
    one, other = (held.text() if held else "not on the list" for held in (before, now))
    if one == other:
        return f"{transition.name} changed its record"
    return f"{transition.name} went from {one} to {other}"
