"""The address book: every peer that was ever a member, so that a partition of any length can heal.

Failed and reaped members are retried forever with exponential backoff. A leave, a prune or a revocation removes the
contact.
"""

from collections.abc import Callable, Iterable, MutableMapping
from math import inf

from shoal.protocol.bounded import back_off
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.timers import Timer, TimerQueue
from shoal.protocol.ulid import MemberId

CONTACTS_MAX = 32_768
"""Twice the supported cluster size. Beyond it, the contact that was a member for the shortest time and is not live is
evicted, so short-lived fake identities only displace each other."""
RETRY_FIRST_INTERVALS = 2
"""Probe intervals before the first retry. The delay doubles with each attempt."""
RETRY_LONGEST_INTERVALS = 15
"""Maximum backoff: 15 s in the lan profile, which bounds how long two nodes take to find each other again."""
RETRY_LONGEST_ON_LIST_INTERVALS = 10
"""Maximum backoff for members that are still listed as failed, since most partitions are short."""
SHORT_QUEUE = 8
"""Up to this many due contacts are retried in plain FIFO order."""
ENQUEUE_BATCH = 2_048
"""Contacts queued per call (about 15 ms). After a start, the whole book is due at once."""
IsLive = Callable[[MemberId], bool]


class AddressBook:
    """Contacts by id, with a retry schedule for those that are not live. Times are on the engine's clock."""

    def __init__(
        self, contacts: MutableMapping[MemberId, Contact] | None = None, is_live: IsLive = lambda _: False
    ) -> None:
        """Start with an overlay of the contacts of a shared view, least recent first.

        `is_live` returns whether a member is live on this node's list.
        """
        self._is_live = is_live
        self._contacts = contacts or {}
        """Least recent first."""
        self._attempts: dict[MemberId, int] = {}
        self._failed_at: dict[MemberId, float] = {}
        self._due = TimerQueue()
        """The next retry of each contact."""
        self._queue: dict[MemberId, None] = {}
        """Contacts that are due, in FIFO order."""
        self._latest = TimerQueue()
        """The same contacts as a priority queue, most recent failure first."""
        self._serials: dict[MemberId, int] = {}
        self._serial = 0
        """Counts failures, to order `_latest`."""
        self._is_latest_turn = False
        self._shortest = TimerQueue()
        """Eviction candidates as a priority queue, shortest membership first. Live contacts may be missing."""

    def __len__(self) -> int:
        return len(self._contacts)

    def get(self, id: MemberId) -> Contact | None:
        """Find a contact."""
        return self._contacts.get(id)

    def ids(self) -> list[MemberId]:
        """Return the ids of all contacts, the least recent first."""
        return list(self._contacts)

    def retried_ids(self) -> list[MemberId]:
        """Return the ids of the contacts that are being retried."""
        return list(self._attempts)

    def put(self, contact: Contact) -> MemberId | None:
        """Store a contact as the most recent. Return the id of the contact evicted for it, if any."""
        self._contacts.pop(contact.id, None)
        self._contacts[contact.id] = contact
        self._shortest.arm(contact.member_s, Timer.RETRY, contact.id)
        if len(self._contacts) <= CONTACTS_MAX:
            return None
        surplus = self._find_surplus()
        self.remove(surplus)
        return surplus

    def _find_surplus(self) -> MemberId:
        """Choose the contact to evict. Live contacts are skipped, and become candidates again when they fail."""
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
        """Cancel the retries of a contact that is live again."""
        self._attempts.pop(id, None)
        self._failed_at.pop(id, None)
        self._serials.pop(id, None)
        self._due.disarm(Timer.RETRY, id)
        self._dequeue(id)

    def _dequeue(self, id: MemberId) -> None:
        self._queue.pop(id, None)
        self._latest.disarm(Timer.RETRY, id)

    def try_from(self, id: MemberId, at: float) -> None:
        """Schedule a retry with the backoff reset, as if the contact were the most recent failure."""
        self._attempts[id] = 0
        self._serial += 1
        self._serials[id] = self._serial
        self._dequeue(id)
        self._due.arm(at, Timer.RETRY, id)

    def prioritize(self, ids: Iterable[MemberId]) -> None:
        """Move some contacts ahead of the others, if they are being retried."""
        for id in ids:
            if id in self._attempts:
                self.try_from(id, -inf)

    def mark_failed(self, id: MemberId, now: float, probe_interval_s: float) -> None:
        """Record that a member just failed. It is retried soon, and still gets gossip for a while."""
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

    def has_failed_since(self, id: MemberId, at: float) -> bool:
        """Return whether a member is among those that `failed_since` returns."""
        return self._failed_at.get(id, -inf) >= at

    def next_due_at(self) -> float | None:
        """Return when the next attempt is due."""
        return -inf if self._queue else self._due.next_at()

    def pop_due(self, now: float) -> tuple[Contact, int] | None:
        """Return a contact that is due, with its number of earlier attempts.

        A long queue alternates between the longest wait and the most recent failure. Otherwise hundreds of permanently
        dead members would delay the healing of a new partition by minutes.
        """
        for _ in range(ENQUEUE_BATCH):
            if (due := self._due.pop_due(now)) is None:
                break
            (_, due_id), _ = due
            if self._contacts.get(due_id) is None:  # type: ignore[arg-type]  # only ids are armed here
                self.stop_retrying(due_id)  # type: ignore[arg-type]  # evicted before it failed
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
        """Schedule the next attempt with twice the delay."""
        attempts = self._attempts.get(id, 0) + 1
        self._attempts[id] = attempts
        longest = RETRY_LONGEST_ON_LIST_INTERVALS if on_list else RETRY_LONGEST_INTERVALS
        intervals = back_off(RETRY_FIRST_INTERVALS, longest, attempts)
        self._due.arm(now + intervals * probe_interval_s, Timer.RETRY, id)
