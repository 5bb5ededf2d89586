"""An initial member list that is built once and shared by many engines.

The simulator uses it to start a large cluster without sending every record to every node. Its members are alive from
the start and cause no events or broadcasts. The view is immutable: each node stores its own changes in an overlay.
"""

from collections.abc import Callable, Mapping, MutableMapping
from typing import Any

import msgspec

from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.view_hash import (
    EMPTY_FINGERPRINTS,
    SharedFingerprints,
)
from shoal.protocol.swim.settings import Settings
from shoal.protocol.ulid import MemberId


class SharedView(msgspec.Struct, frozen=True, eq=False):
    """A set of records, with the indexes that an engine would derive from them."""

    ids: tuple[MemberId, ...]
    """In the order in which the records were given."""
    rows: Mapping[MemberId, Member]
    contacts: Mapping[MemberId, Contact]
    names: Mapping[str, tuple[tuple[bool, MemberId], ...]]
    """Ranked ids by name, in NameIndex's format."""
    watch_ring: tuple[MemberId, ...]
    """The ids, sorted by `live_set.ring_position`."""
    relay_ring: tuple[tuple[int, MemberId], ...]
    """The ids with their positions on the relay ring, sorted."""
    relay_positions: Mapping[MemberId, int]
    view: SharedFingerprints
    """The initial state of the view hash."""
    license_id: str | None
    overlay: Callable[[Mapping[Any, Any]], MutableMapping[Any, Any]] = dict
    """Returns a node's writable version of one of the mappings."""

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


EMPTY_VIEW = SharedView((), {}, {}, {}, (), (), {}, EMPTY_FINGERPRINTS, None)
"""The view that a real node starts with."""
