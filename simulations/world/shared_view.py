"""Builds the member list that the engines of a large cluster start with."""

from collections.abc import Sequence

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members.live_set import ring_position
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.swim.members.shared_view import SharedView
from shoal.protocol.swim.members.view_hash import (
    NO_FINGERPRINT,
    ViewHash,
    entry_fingerprint,
)
from shoal.protocol.swim.relay.ring import position_of
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId, format_ulid
from shoal.protocol.wire.statement import Record
from shoal.simulations.world.overlay_dict import OverlayDict


def build_view(records: Sequence[Record], settings: Settings, *, since: float = 0.0) -> SharedView:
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
    holders: dict[int, MemberId] = {}
    for record in records:
        holders.setdefault(position_of(record), record.id)  # as in `Ring`, the first member keeps a position
    licenses = {record.license_id for record in records}
    shared_view = SharedView(
        tuple(rows),
        rows,
        {record.id: Contact.of(record) for record in records},
        {name: tuple(sorted(bearers)) for name, bearers in names.items()},
        tuple(sorted(rows, key=ring_position)),
        tuple(sorted(holders.items())),
        {id: position for position, id in holders.items()},
        hash.share(),
        licenses.pop() if len(licenses) == 1 else None,
        OverlayDict if rows else dict,
    )
    shared_view.check(settings)
    return shared_view
