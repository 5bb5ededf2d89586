"""Finds a peer in doubt by name or ID, even after it has been reaped.

Suppose that A has lost all its peers for good. A still misses them after it has reaped them, and the operator ends that
with a force-leave. The command must accept the same names as for a listed member, such as `name.region`, but the member
list no longer has the peer's region. This module therefore keeps the last entry of each such peer. It needs no storage,
because a restart forgets the peers that were reaped before it.
"""

from shoal.node.transport.driver import Driver, MembersChanged
from shoal.node.view.completeness import Completeness
from shoal.node.view.member_list import MemberList
from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.members.address_book import CONTACTS_MAX
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.name_index import NameIndex
from shoal.protocol.swim.peer_table import GONE
from shoal.protocol.ulid import MemberId

ENTRIES_MAX = CONTACTS_MAX
"""As many as the address book has, which is where the names of reaped peers are shown from."""


class MissingPeers:
    """Create it after the `PeerFeed`, which must see each change of the member list first."""

    def __init__(self, driver: Driver, members: MemberList, completeness: Completeness) -> None:
        self._membership = driver.engine.membership
        self._peers = driver.engine.context.peers
        self._members = members
        self._completeness = completeness
        self._last_known: dict[MemberId, Member] = {}
        """The members that are not live, and the reaped ones that are still missed."""
        driver.subscribe(self._on_members_changed, MembersChanged)

    def find(self, text: str) -> Member | None:
        """Find a peer in doubt by ID, name, `name~last4` or "name.region"."""
        missing: dict[MemberId, Member] = {}
        names = NameIndex()
        for id in self._completeness.missing():
            if (member := self._members.known(id) or self._last_known.get(id)) is not None:
                missing[id] = member
                names.add(member.name, id, live=False)
        return names.find(text, missing.get)

    def _on_members_changed(self, effect: MembersChanged) -> None:
        ids = effect.ids
        if ids is None:
            ids = [*self._last_known, *self._members.ids(), *self._members.missed()]
        for id in ids:
            member = self._members.known(id)
            if member is not None and not self._membership.is_live(id):
                put_bounded(self._last_known, id, member, ENTRIES_MAX)
            elif member is not None or self._peers.state(id) is GONE:
                self._last_known.pop(id, None)
