"""A view to begin with, made once and shared by every engine that begins with it.

A program that knows its cluster beforehand starts its node with it, instead of having each record sent to each node.
All its members are alive from the first moment; nothing about them is news, so there is no event and no broadcast. What
a node then learns it stores for itself (overlay_dict.py): the shared view never changes.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.view_hash import (
    EMPTY_FINGERPRINTS,
    NO_FINGERPRINT,
    SharedFingerprints,
    ViewHash,
    entry_fingerprint,
)
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Record


@dataclass(frozen=True, slots=True, eq=False)
class SharedView:
    """Some members' records, and all that a list derives from them, ready to be shared."""

    ids: tuple[MemberId, ...]
    """In the order in which the records were given."""
    rows: Mapping[MemberId, Member]
    contacts: Mapping[MemberId, Contact]
    names: Mapping[str, tuple[tuple[bool, MemberId], ...]]
    """Who bears a name, as NameIndex keeps it."""
    view: SharedFingerprints
    """What the view hash is made of."""
    license_id: str | None

    @classmethod
    def of(cls, records: Sequence[Record], settings: Settings, *, since: float = 0.0) -> "SharedView":
        """Make a view of verified records; `since` is when they became known, by the engine's clock.

        The node's own record may be among them, or not.

        Raises:
            InvalidRequest: two records of one member, a leave, or what `settings` do not admit.
        """
        rows: dict[MemberId, Member] = {}
        names: dict[str, list[tuple[bool, MemberId]]] = {}
        hash = ViewHash()
        for record in records:
            if record.has_left or record.id in rows:
                raise InvalidRequest(
                    f"a census has one record of {format_ulid(record.id)}, and it is of no member that left"
                )
            mark = entry_fingerprint(MemberState(record))
            rows[record.id] = Member(MemberState(record), since=since, gone_at=since, first_seen=since, mark=mark)
            names.setdefault(record.name, []).append((False, record.id))
            hash.replace(record.id, NO_FINGERPRINT, mark)
        licenses = {record.license_id for record in records}
        shared_view = cls(
            tuple(rows),
            rows,
            {record.id: Contact.of(record) for record in records},
            {name: tuple(sorted(bearers)) for name, bearers in names.items()},
            hash.share(),
            licenses.pop() if len(licenses) == 1 else None,
        )
        shared_view.check(settings)
        return shared_view

    def check(self, settings: Settings) -> None:
        """See that a list with these settings would admit every member.

        Raises:
            InvalidRequest: another license, or more members than may be alive at once.
        """
        if self.ids and self.license_id != settings.license_id:
            raise InvalidRequest("a census of records under another license")
        if len(self.ids) > settings.members_max:
            raise InvalidRequest(f"a census of {len(self.ids)} members, at most {settings.members_max}")


EMPTY_VIEW = SharedView((), {}, {}, {}, EMPTY_FINGERPRINTS, None)
"""What a node begins with that knows nobody."""
