"""Lets an index of the peers follow both the member list and the `PeerTable`, at a cost per change."""

from collections.abc import Iterable

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.peer_table import PRESENT, SILENT
from shoal.protocol.ulid import MemberId


class PeerChanges:
    """One reader's position. It does no work between two calls of `pop`, so an index that nobody reads is free."""

    def __init__(self, context: Context) -> None:
        self._membership = context.membership
        self._peers = context.peers
        self._read: tuple[int, int] | None = None
        """The generations of the member list and of the table at the last call."""

    def pop(self, indexed: Iterable[MemberId]) -> set[MemberId]:
        """Return the members whose entry or state may have changed since the last call.

        At the first call, or after too many changes, those are all members, and whatever is still `indexed`.
        """
        before = self._read
        self._read = (self._membership.generation, self._peers.generation)
        if before is not None:
            listed = self._membership.changed_since(before[0])
            moved = self._peers.changed_since(before[1])
            if listed is not None and moved is not None:
                return {*listed, *moved}
        return {*indexed, *self._peers.ids(*PRESENT, SILENT), *(member.id for member in self._membership)}
