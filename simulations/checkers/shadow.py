"""A copy of each engine's member list as of its last step, shared by all checkers."""

from collections.abc import Iterator

from shoal.protocol.status import Status
from shoal.protocol.swim.members.member import NEVER, Member
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import light_value
from shoal.protocol.wire.statement import Record
from shoal.simulations.world import Node


@light_value
class HeldState:
    """A snapshot of one member list entry."""

    entry: MemberState
    failed_incarnation: int
    status: Status
    is_announced: bool = True
    """False for a newcomer that arrived already accused: until it refutes, only the accusation is published."""

    @classmethod
    def of(cls, member: Member) -> HeldState:
        """Return a member's current state."""
        return cls(member.entry, member.failed_incarnation, member.status, not member.listed_accused)

    @property
    def record(self) -> Record:
        """The subject's record."""
        return self.entry.record

    @property
    def incarnation(self) -> int:
        """The stored incarnation."""
        return self.entry.record.incarnation

    def text(self) -> str:
        """Return a description such as "suspect at 17"."""
        return f"{self.status.value} at {self.incarnation}"


@light_value
class Transition:
    """A change to a member's record, accusation or status. None means that the member is not listed."""

    id: MemberId
    before: HeldState | None
    now: HeldState | None

    @property
    def name(self) -> str:
        """The subject's name."""
        held = self.now or self.before
        return held.record.name if held else self.id.hex()


Rows = dict[MemberId, HeldState | None]
NOTHING: list[Transition] = []


class Shadow:
    """Member states for each process. Entries of a shared view count as present from the start."""

    def __init__(self) -> None:
        self._lists: dict[tuple[int, int], Rows] = {}

    def compare(self, node: Node, touched: tuple[MemberId, ...]) -> list[Transition]:
        """Record and return the transitions of the members that a step touched."""
        engine = node.engine
        key = (node.index, node.life)
        rows = self._lists.get(key)
        if rows is None:
            self._lists.pop((node.index, node.life - 1), None)
            rows = self._lists[key] = {}
        get, found = engine.membership.get, NOTHING
        for id in touched:
            member = get(id)
            before = rows[id] if id in rows else _from_shared_view(node, id)
            if member is None:
                if before is None:
                    continue
                now = None
            elif before is not None and before.entry is member.entry:
                if before.failed_incarnation == member.failed_incarnation:
                    continue
                now = HeldState.of(member)
            else:
                now = HeldState.of(member)
            rows[id] = now
            found = [*found, Transition(id, before, now)]
        return found

    def drop_others(self, node: Node) -> None:
        """Record that a node cleared its member list after leaving."""
        key = (node.index, node.life)
        rows = self._lists.get(key, {})
        gone: Rows = dict.fromkeys((*node.engine.context.shared_view.rows, *rows))
        gone[node.id] = rows.get(node.id, _from_shared_view(node, node.id))
        self._lists[key] = gone

    def silent(self, node: Node) -> Iterator[Transition]:
        """Record and return changes of status or incarnation that no step accounts for."""
        rows = self._lists.get((node.index, node.life))
        if rows is None:
            return
        shared_view, membership = node.engine.context.shared_view.rows, node.engine.membership
        for member in membership:
            entry = member.entry
            id = entry.record.id
            before = rows.get(id)
            if before is not None and before.entry is entry and before.failed_incarnation == member.failed_incarnation:
                continue
            if before is None and id not in rows:
                if shared_view.get(id) is member:
                    continue
                before = _from_shared_view(node, id)
            now = HeldState.of(member)
            rows[id] = now
            if before is None or (before.status, before.incarnation) != (now.status, now.incarnation):
                yield Transition(id, before, now)
        if len(rows) > len(membership):
            for id in [id for id, held in rows.items() if held is not None and membership.get(id) is None]:
                before, rows[id] = rows[id], None
                yield Transition(id, before, None)


def _from_shared_view(node: Node, id: MemberId) -> HeldState | None:
    row = node.engine.context.shared_view.rows.get(id)
    return None if row is None else HeldState(row.entry, NEVER, Status.ALIVE)
