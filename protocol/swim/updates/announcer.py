"""Decides which changes users see when a running member has a new record: join, restart, alive, update or conflict.

Usually that follows from the previous record and status. But a join can turn out to be wrong before its message ends.

Suppose that the host `web-1` died, and was replaced by a new member with the same name. A joins later, and its first
sync brings both records, followed by the accusation and the eviction of the old member. Record by record, A would
report two joins and a name conflict. Its users should see one join, of the new member.

So a join is held back if the member is presumed failed (`batch`), or if it is new and its name is in use. At the end of
the message, the members that are still alive are announced. The others stay marked (`Member.was_listed_accused`). If
such a member refutes the accusation after all, users see that as its join.
"""

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.members.member import NEVER, Member
from shoal.protocol.swim.members.membership import MergeResult
from shoal.protocol.swim.reaper import Reaper
from shoal.protocol.swim.updates.batch import Batch
from shoal.protocol.wire.statement import Record


class Announcer:
    """Emits the changes for new records, other than leaves."""

    def __init__(self, context: Context, batch: Batch, reaper: Reaper) -> None:
        self._context = context
        self._batch = batch
        self._reaper = reaper

    def announce(self, now: float, member: Member, applied: MergeResult) -> None:
        """Emit the changes that a record with a higher incarnation represents, or hold back its join."""
        before = applied.record_before
        record = member.record
        was_gone = applied.status_before in (Status.FAILED, Status.LEFT)
        if before is None or was_gone or member.was_listed_accused(before.incarnation):
            self._handle_join(now, member, is_new=before is None)
            return

        self._reaper.retire_predecessors(now, member)
        for kind in _changes_between(before, record, applied.status_before):
            self._context.change(now, kind, member, by=record.id)
        if before.name != record.name or applied.reclaims_name:
            self._check_name_conflict(now, member)

    def announce_held_back(self, now: float) -> None:
        """At the end of a message, announce the joins that were held back, if those members are alive after all."""
        for id in self._batch.unannounced:
            member = self._context.membership.get(id)
            if member is None or member.status is not Status.ALIVE:
                continue
            if member.was_listed_accused(member.incarnation):  # otherwise a newer record has announced it
                member.listed_accused_incarnation = NEVER
                self._announce_join(now, member)

    def _handle_join(self, now: float, member: Member, *, is_new: bool) -> None:
        batch = self._batch
        if not batch.is_open:
            self._announce_join(now, member)
            return

        record = member.record
        batch.arrived.add(record.id)
        # The rest of the message may evict the member that has the name now.
        is_name_in_use = is_new and self._context.membership.names.is_disputed(record.name)
        if is_name_in_use or (record.id, record.incarnation) in batch.presumed_failed:
            member.listed_accused_incarnation = record.incarnation
            batch.unannounced.append(record.id)
        else:
            self._announce_join(now, member)

    def _announce_join(self, now: float, member: Member) -> None:
        self._reaper.retire_predecessors(now, member)
        self._context.change(now, ChangeKind.JOIN, member, by=member.id)
        self._check_name_conflict(now, member)

    def _check_name_conflict(self, now: float, member: Member) -> None:
        if self._context.membership.names.is_disputed(member.record.name):
            self._context.change(now, ChangeKind.CONFLICT, member, note="another live member has this name")


def _changes_between(before: Record, record: Record, status_before: Status | None) -> list[ChangeKind]:
    """Return the changes of a member that users already know as live, in order."""
    if before.start != record.start:
        return [ChangeKind.RESTART]
    changes = [ChangeKind.ALIVE] if status_before is Status.SUSPECT else []
    if visible_content(before) != visible_content(record):
        changes.append(ChangeKind.UPDATE)
    return changes


def visible_content(record: Record) -> tuple[object, ...]:
    """Return the fields of a record whose change users see as an update."""
    return (record.name, record.address, record.tags, record.display_name, record.version, record.license_id)
