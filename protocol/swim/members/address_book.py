"""The address book: every peer that was ever a member, so that a partition of any length can heal.

Failed and reaped members are retried forever: first with exponential backoff, and then ever more rarely (`losses`). If
more retries are due than the node may send, weighted fair queueing favors the latest losses. A leave, a prune or a
revocation removes the contact.
"""

from collections.abc import Callable, Iterable, MutableMapping
from hashlib import blake2b
from itertools import takewhile
from math import floor, inf, log2
from typing import cast

from shoal.protocol.bounded import back_off
from shoal.protocol.swim.effects import Contact
from shoal.protocol.swim.members.losses import ContactLosses
from shoal.protocol.swim.timers import Timer, TimerQueue
from shoal.protocol.ulid import MemberId

CONTACTS_MAX = 32_768
"""Twice the supported cluster size. Beyond it, the contact that was a member for the shortest time and is not live is
evicted, so short-lived fake identities only displace each other."""
RETRY_FIRST_INTERVALS = 2
"""Probe intervals before the first retry. The delay doubles with each attempt."""
RETRY_LONGEST_INTERVALS = 15
"""Maximum backoff: 15 s in the lan profile, which bounds how long two nodes take to find each other again
until their retries fade."""
RETRY_LONGEST_ON_LIST_INTERVALS = 10
"""Maximum backoff for members that are still listed as failed, since most partitions are short."""
ENQUEUE_BATCH = 2_048
"""Contacts queued per call (about 15 ms). After a start, the whole book is due at once."""
PHASE_INTERVALS = 2**32
"""The range of a contact's phase. It is a multiple of every period."""
IsLive = Callable[[MemberId], bool]


class AddressBook:
    """Contacts by id, with a retry schedule for those that are not live. Times are on the engine's clock."""

    def __init__(
        self,
        own_id: MemberId,
        probe_interval_s: float,
        contacts: MutableMapping[MemberId, Contact] | None = None,
        is_live: IsLive = lambda _: False,
    ) -> None:
        """Start with an overlay of the contacts of a shared view, least recent first.

        `is_live` returns whether a member is live on this node's list.
        """
        self._own_id = own_id
        self._probe_interval_s = probe_interval_s
        self._is_live = is_live
        self._contacts = contacts or {}
        """Least recent first."""
        self._attempts: dict[MemberId, int] = {}
        self._failed_at: dict[MemberId, float] = {}
        """Earliest first."""
        self._due = TimerQueue()
        """The next retry of each contact."""
        self._losses = ContactLosses(probe_interval_s)
        self._queue = TimerQueue()
        """Contacts that are due, by their finish time in weighted fair queueing."""
        self._virtual_time = 0.0
        """The finish time of the latest retry."""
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
        self._losses.discard(id)
        self._due.disarm(Timer.RETRY, id)
        self._queue.disarm(Timer.RETRY, id)

    def mark_missing(self, id: MemberId, since: float) -> None:
        """Record when a contact from an earlier run went missing, without scheduling a retry."""
        self._losses.add(id, since)

    def missing_since(self, id: MemberId) -> float | None:
        """Return when a contact went missing, or None if it has not. Contacts that were lost together share a time."""
        return self._losses.began_at(id)

    def try_from(self, id: MemberId, at: float) -> None:
        """Schedule a retry with the backoff reset. A contact that was not missing yet counts as missing from then."""
        if id not in self._losses:
            self._losses.add_exactly(id, at)
        self._attempts[id] = 0
        self._queue.disarm(Timer.RETRY, id)
        self._due.arm(at, Timer.RETRY, id)

    def prioritize(self, now: float, ids: Iterable[MemberId]) -> None:
        """Make some contacts the latest loss and move them ahead of the others, if they are being retried."""
        for id in ids:
            if id in self._attempts:
                self._attempts[id] = 0
                self._losses.add_exactly(id, now)
                self._due.disarm(Timer.RETRY, id)
                self._queue.arm(self._virtual_time - self._fraction(id), Timer.RETRY, id)

    def mark_failed(self, id: MemberId, now: float, missing_since: float) -> None:
        """Record that a member was just declared failed. It is retried soon, and still gets gossip for a while."""
        contact = self._contacts.get(id)
        if contact is not None:
            self._shortest.arm(contact.member_s, Timer.RETRY, id)
        self._failed_at.pop(id, None)
        self._failed_at[id] = now
        self._losses.add(id, missing_since)
        self.try_from(id, now + RETRY_FIRST_INTERVALS * self._probe_interval_s)

    def failed_since(self, at: float) -> list[MemberId]:
        """Return the members that failed at or after a time."""
        for id in list(takewhile(lambda id: self._failed_at[id] < at, self._failed_at)):
            del self._failed_at[id]
        return list(self._failed_at)

    def has_failed_since(self, id: MemberId, at: float) -> bool:
        """Return whether a member is among those that `failed_since` returns."""
        return self._failed_at.get(id, -inf) >= at

    def next_due_at(self) -> float | None:
        """Return when the next attempt is due."""
        return -inf if self._queue else self._due.next_at()

    def pop_due(self, now: float) -> tuple[Contact, int] | None:
        """Return a contact that is due, with its number of earlier attempts."""
        self._enqueue_due(now)
        first = self._queue.pop_due(inf)
        if first is None:
            return None
        (_, about), finish_time = first
        id = cast("MemberId", about)
        self._virtual_time = max(self._virtual_time, finish_time)
        return self._contacts[id], self._attempts[id]

    def _enqueue_due(self, now: float) -> None:
        for _ in range(ENQUEUE_BATCH):
            due = self._due.pop_due(now)
            if due is None:
                return
            (_, about), _ = due
            id = cast("MemberId", about)
            if self._contacts.get(id) is None:  # it was evicted before it failed
                self.stop_retrying(id)
                continue
            # If all nodes used one order, they would all spend the same seconds on the dead hosts of a loss.
            jitter = 0.5 + self._fraction(id)
            self._queue.arm(self._virtual_time + jitter * self._losses.cost(id), Timer.RETRY, id)

    def try_again(self, id: MemberId, now: float, *, on_list: bool) -> None:
        """Schedule the next attempt with twice the delay, or later if the contact has been missing for long."""
        attempts = self._attempts[id] + 1
        self._attempts[id] = attempts
        longest = RETRY_LONGEST_ON_LIST_INTERVALS if on_list else RETRY_LONGEST_INTERVALS
        intervals = back_off(RETRY_FIRST_INTERVALS, longest, attempts)
        period = self._losses.period_intervals(id, now)
        if period > longest:
            intervals = max(intervals, self._intervals_to_slot(id, now, period))
        self._due.arm(now + intervals * self._probe_interval_s, Timer.RETRY, id)

    def _intervals_to_slot(self, id: MemberId, now: float, period: float) -> float:
        """Return the wait for a contact's next slot, which is at most `period`.

        Fixed slots spread the retries of a loss over the period, even if all were just made at once, as after a start.
        The period is rounded down to a power of two, so that its growth only removes slots.
        """
        rounded = 2.0 ** floor(log2(period))
        phase = self._fraction(id) * PHASE_INTERVALS
        since_slot = (now / self._probe_interval_s - phase) % rounded
        is_slot_used = rounded - since_slot < 1  # rounding can make a retry a moment early
        return rounded if is_slot_used else rounded - since_slot

    def _fraction(self, id: MemberId) -> float:
        """Return a pseudorandom number from 0 to 1 that is fixed for this node and a contact."""
        digest = blake2b(self._own_id + id, digest_size=6).digest()
        return int.from_bytes(digest, "big") / 2**48
