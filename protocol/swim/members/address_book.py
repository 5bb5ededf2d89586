"""The address book: all peers that were ever members. It outlives the list, so that a partition of any length heals.

Failed members and those reaped are tried again for ever, with decay. A leave, a prune or a revocation removes a
contact.
"""

from collections.abc import Callable, Mapping
from math import inf

from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members.overlay_dict import OverlayDict
from shoal.protocol.swim.timers import Timer, TimerQueue
from shoal.protocol.ulid import MemberId

CONTACTS_MAX = 32_768
"""Twice the members one node is sized for. Beyond it those go that are not live, the shortest acquaintance first:
identities that an insider makes and drops displace those alone."""
RETRY_FIRST_INTERVALS = 2
"""Probe intervals until a member that failed is tried again; doubles with each attempt."""
RETRY_LONGEST_INTERVALS = 60
"""The decay ends here (a minute at lan), so that two nodes alone heal within that after any partition."""
RETRY_LONGEST_ON_LIST_INTERVALS = 10
"""The decay of members still on the list as failed: most partitions are short."""
SHORT_QUEUE = 8
"""Contacts that wait and are tried one after the other, without a turn for who failed last."""
ENQUEUE_BATCH = 2_048
"""Contacts that join the line before one attempt, some 15 ms. After a start all of a full book are due at once."""
NO_CONTACTS: Mapping[MemberId, Contact] = {}
IsLive = Callable[[MemberId], bool]


def _never(id: MemberId) -> bool:
    del id
    return False


class AddressBook:
    """Contacts by id, and when each of those not live is tried next (seconds, engine's clock)."""

    def __init__(self, base: Mapping[MemberId, Contact] = NO_CONTACTS, is_live: IsLive = _never) -> None:
        """Begin with contacts that others may begin with too, the least recent first.

        `is_live` returns whether a member is live on this node's list.
        """
        self._is_live = is_live
        self._contacts: OverlayDict[MemberId, Contact] = OverlayDict(base)
        """The most recent at the end."""
        self._attempts: dict[MemberId, int] = {}
        self._failed_at: dict[MemberId, float] = {}
        self._due = TimerQueue()
        """When each is tried next."""
        self._queue: dict[MemberId, None] = {}
        """Those whose time has come, the one that waits longest first."""
        self._latest = TimerQueue()
        """The same ones, by when they failed in place of a time: the latest first."""
        self._serials: dict[MemberId, int] = {}
        self._serial = 0
        """Counts those that fail."""
        self._is_latest_turn = False
        self._shortest = TimerQueue()
        """Contacts by how long they were members (s) in place of a time; some that are live are missing."""

    def __len__(self) -> int:
        return len(self._contacts)

    def get(self, id: MemberId) -> Contact | None:
        """Find a contact."""
        return self._contacts.get(id)

    def ids(self) -> list[MemberId]:
        """Return the ids of all contacts, the least recent first."""
        return list(self._contacts)

    def put(self, contact: Contact) -> MemberId | None:
        """Store a contact as the most recent; return the id of one that had to go for it."""
        self._contacts.pop(contact.id, None)
        self._contacts[contact.id] = contact
        self._shortest.arm(contact.member_s, Timer.RETRY, contact.id)
        if len(self._contacts) <= CONTACTS_MAX:
            return None
        surplus = self._find_surplus()
        self.remove(surplus)
        return surplus

    def _find_surplus(self) -> MemberId:
        """Choose who goes; one that is live is passed by, and ranked again when it fails."""
        while (shortest := self._shortest.pop_due(inf)) is not None:
            (_, id), _ = shortest
            if not self._is_live(id):  # type: ignore[arg-type]  # only ids are armed here
                return id  # type: ignore[return-value]
        return next((id for id in self._contacts if not self._is_live(id)), next(iter(self._contacts)))

    def remove(self, id: MemberId) -> bool:
        """Remove a contact; return whether it was there."""
        self.stop_retrying(id)
        self._shortest.disarm(Timer.RETRY, id)
        return self._contacts.pop(id, None) is not None

    def stop_retrying(self, id: MemberId) -> None:
        """Stop trying: the contact is live."""
        self._attempts.pop(id, None)
        self._failed_at.pop(id, None)
        self._serials.pop(id, None)
        self._due.disarm(Timer.RETRY, id)
        self._dequeue(id)

    def _dequeue(self, id: MemberId) -> None:
        self._queue.pop(id, None)
        self._latest.disarm(Timer.RETRY, id)

    def try_from(self, id: MemberId, at: float) -> None:
        """Begin to try a contact at a time, with no decay yet: it is the latest that failed."""
        self._attempts[id] = 0
        self._serial += 1
        self._serials[id] = self._serial
        self._dequeue(id)
        self._due.arm(at, Timer.RETRY, id)

    def mark_failed(self, id: MemberId, now: float, probe_interval_s: float) -> None:
        """Note that a member failed just now; it is tried again soon, and still gets gossip for a while."""
        contact = self._contacts.get(id)
        if contact is not None:
            self._shortest.arm(contact.member_s, Timer.RETRY, id)
        self._failed_at[id] = now
        self.try_from(id, now + RETRY_FIRST_INTERVALS * probe_interval_s)

    def failed_since(self, at: float) -> list[MemberId]:
        """Return the members that failed at or after a time."""
        for id in [id for id, failed_at in self._failed_at.items() if failed_at < at]:
            del self._failed_at[id]
        return list(self._failed_at)

    def next_due_at(self) -> float | None:
        """Return when the next attempt is due."""
        return -inf if self._queue else self._due.next_at()

    def pop_due(self, now: float) -> tuple[Contact, int] | None:
        """Return a contact whose time has come, with how many attempts went before.

        In a long line in turn the one that waits longest, and the one that failed last. (With the first alone a
        partition of two minutes healed after five among members of which 400 had crashed for good.)
        """
        for _ in range(ENQUEUE_BATCH):
            if (due := self._due.pop_due(now)) is None:
                break
            (_, due_id), _ = due
            if self._contacts.get(due_id) is None:  # type: ignore[arg-type]  # only ids are armed here
                self.stop_retrying(due_id)  # type: ignore[arg-type]  # it had no room in the book when it failed
                continue
            self._queue[due_id] = None  # type: ignore[index]
            self._latest.arm(-self._serials.get(due_id, 0), Timer.RETRY, due_id)  # type: ignore[arg-type]
        if not self._queue:
            return None
        self._is_latest_turn = not self._is_latest_turn
        id = next(iter(self._queue))
        if (
            self._is_latest_turn
            and len(self._queue) > SHORT_QUEUE
            and (latest := self._latest.pop_due(inf)) is not None
        ):
            id = latest[0][1]  # type: ignore[assignment]
        self._dequeue(id)
        return self._contacts[id], self._attempts.get(id, 0)

    def try_again(self, id: MemberId, now: float, probe_interval_s: float, *, on_list: bool) -> None:
        """Plan the next attempt, twice as far away as the last."""
        attempts = self._attempts.get(id, 0) + 1
        self._attempts[id] = attempts
        longest = RETRY_LONGEST_ON_LIST_INTERVALS if on_list else RETRY_LONGEST_INTERVALS
        intervals = min(float(longest), RETRY_FIRST_INTERVALS * 2.0 ** min(attempts, 16))
        self._due.arm(now + intervals * probe_interval_s, Timer.RETRY, id)
