"""Names for the member IDs that appear in the log."""

from collections import OrderedDict

from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Changed
from shoal.protocol.ulid import MemberId, format_ulid

NAMES_MAX = 16_384
"""Names that are remembered: one for each member of the largest supported cluster."""
OPERATOR = "the operator"
"""Stands for the operator key. No member can have this name, because it contains a space."""


class PeerNames:
    """Looks up names, and remembers them, because a revoked member is already gone when its revocation is logged."""

    def __init__(self, context: Context, operator_id: MemberId | None) -> None:
        self._context = context
        self._operator_id = operator_id
        self._recent: OrderedDict[MemberId, str] = OrderedDict()

    def handle_changed(self, effect: Changed) -> None:
        """Remember a member's name. At the limit, forget the member that changed least recently."""
        put_bounded(self._recent, effect.change.id, effect.change.name, NAMES_MAX, refresh=True)

    def find(self, id: MemberId) -> str:
        """Return the name of a current or former member, or an empty string if it is unknown."""
        if (member := self._context.membership.get(id)) is not None:
            return self._context.membership.shown_name(member)
        if (contact := self._context.book.get(id)) is not None:
            return contact.name
        return OPERATOR if id == self._operator_id else self._recent.get(id, "")

    def describe(self, id: MemberId) -> str:
        """Return "name (ID)", or only the ID if the name is unknown."""
        return f"{name} ({format_ulid(id)})" if (name := self.find(id)) else format_ulid(id)
