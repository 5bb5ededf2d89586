"""An initial member list that is built once and shared by many engines.

The simulator uses it to start a large cluster without sending every record to every node. Its members are alive from
the start and cause no events or broadcasts. The view is immutable: each node stores its own changes in an overlay
(`overlay_dict`).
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
    """A set of records, with the indexes that Membership would derive from them."""

    ids: tuple[MemberId, ...]
    """In the order in which the records were given."""
    rows: Mapping[MemberId, Member]
    contacts: Mapping[MemberId, Contact]
    names: Mapping[str, tuple[tuple[bool, MemberId], ...]]
    """Ranked ids by name, in NameIndex's format."""
    view: SharedFingerprints
    """The initial state of the view hash."""
    license_id: str | None

    @classmethod
    def of(cls, records: Sequence[Record], settings: Settings, *, since: float = 0.0) -> "SharedView":
        """Build a view from verified records, which may include the node's own. `since` is when they became known.

        Raises:
            InvalidRequest: a member has two records or has left, or `settings` do not admit the members.
        """
        rows: dict[MemberId, Member] = {}
        names: dict[str, list[tuple[bool, MemberId]]] = {}
        hash = ViewHash()
        for record in records:
            if record.has_left or record.id in rows:
                raise InvalidRequest(
                    f"{format_ulid(record.id)} has left or has two records, which a shared view does not allow"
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
        """Check that a list with these settings would admit every member.

        Raises:
            InvalidRequest: the license differs, or there are more than `members_max` members.
        """
        if self.ids and self.license_id != settings.license_id:
            raise InvalidRequest("the shared view's records use a different license")
        if len(self.ids) > settings.members_max:
            raise InvalidRequest(
                f"shared view is too large: {len(self.ids)} members (the limit is {settings.members_max})"
            )


EMPTY_VIEW = SharedView((), {}, {}, {}, EMPTY_FINGERPRINTS, None)
"""The view that a real node starts with."""
