"""The members that were reaped as failed. They may only be turned off, and a new cluster key locks them out.

The address book keeps them, also across restarts, so that they can be retried. But it also keeps the members that were
forced to leave or were replaced, in case they were only partitioned. Once a member is off the list, nothing else tells
these apart, so this module stores which contacts were last shown as left.
"""

from shoal.node.storage.left_contacts import load_left_contacts, put_left_contact
from shoal.node.storage.store import Store
from shoal.node.transport.driver import Driver
from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Changed, Contact, ForgetContact
from shoal.protocol.ulid import MemberId


class ReapedMembers:
    """Finds the reaped members in the address book."""

    def __init__(self, driver: Driver, store: Store) -> None:
        self._context = driver.engine.context
        self._store = store
        self._left = load_left_contacts(store)
        """The contacts that were last shown as left. The address book limits their number."""
        driver.subscribe(self._on_changed, Changed)
        driver.subscribe(lambda effect: self.mark(effect.id, has_left=False), ForgetContact)

    def contacts(self) -> list[Contact]:
        """Return the members that were reaped as failed and whose names are unused, the most recent first."""
        book = self._context.book
        membership = self._context.membership
        names = {member.name for member in (*membership, *membership.roster.remembered())}
        found = []
        for contact in filter(None, map(book.get, reversed(book.ids()))):
            is_removed = contact.id in self._left or membership.roster.is_removed(contact.id)
            if not is_removed and contact.name not in names:
                found.append(contact)
            names.add(contact.name)  # an earlier contact with this name was replaced
        return found

    def mark(self, id: MemberId, *, has_left: bool) -> None:
        """Record whether a contact has left."""
        if has_left == (id in self._left):
            return
        if has_left:
            self._left.add(id)
        else:
            self._left.remove(id)
        put_left_contact(self._store, id, has_left=has_left)

    def _on_changed(self, effect: Changed) -> None:
        change = effect.change
        is_contact = self._context.book.get(change.id) is not None
        self.mark(change.id, has_left=is_contact and change.status is Status.LEFT)
