"""The missing contacts, grouped by when they went missing. The groups decide how often each contact is retried.

A dead host looks the same as one behind a partition. But a partition takes its members together, and one response heals
it. So retries are budgeted per *loss*: the contacts that went missing within a minute. With the age of a loss in probe
intervals, and rank 1 for the latest:

    spacing = min(rank * sqrt(age) / 4, age / 168)      probe intervals between the retries of a loss
    period = spacing * size                             probe intervals between the retries of one contact
    cost = (rank * max(1, size / 16)) ** 2              the inverse of a contact's share, if too many are due

The latest loss gets a retry every 15 probe intervals after an hour, every 73 after a day and every 194 after a week. No
loss gets less than one per hour after a week. Retries never stop.
"""

from bisect import bisect_left, bisect_right, insort
from collections import Counter
from math import sqrt

from shoal.protocol.ulid import MemberId

TOGETHER_INTERVALS = 60
"""Members that went missing within this many probe intervals of each other have failed together."""
LARGE_TOGETHER_INTERVALS = 20
"""The same for a large loss, among whose members a later partition would be hard to find."""
SPACING_PER_ROOT_OF_AGE = 1 / 4
SPACING_PER_AGE_MAX = 1 / 168
"""An hour per week, however many losses have followed."""
COSTLIEST_RANK = 64
"""Older losses have equal shares, so that constant churn cannot starve them."""
SMALL_SIZE_MAX = 16
"""A larger loss gets a smaller share. If it is a partition, many nodes on the other side are retrying too."""


class ContactLosses:
    """The loss of each missing contact. A loss is identified by the time at which it began."""

    def __init__(self, probe_interval_s: float) -> None:
        self._probe_interval_s = probe_interval_s
        self._loss_of: dict[MemberId, float] = {}
        self._sizes: Counter[float] = Counter()
        self._oldest_first: list[float] = []

    def __contains__(self, id: MemberId) -> bool:
        return id in self._loss_of

    def began_at(self, id: MemberId) -> float | None:
        """Return when a contact's loss began, or None if the contact is not missing."""
        return self._loss_of.get(id)

    def add(self, id: MemberId, since: float) -> None:
        """Put a contact in the loss that was under way when it went missing, or else begin one."""
        self.discard(id)
        position = bisect_right(self._oldest_first, since)
        if position and self._is_under_way(self._oldest_first[position - 1], since):
            self.add_exactly(id, self._oldest_first[position - 1])
        else:
            self.add_exactly(id, since)

    def _is_under_way(self, began_at: float, at: float) -> bool:
        is_large = self._sizes[began_at] > SMALL_SIZE_MAX
        intervals = LARGE_TOGETHER_INTERVALS if is_large else TOGETHER_INTERVALS
        return at - began_at < intervals * self._probe_interval_s

    def add_exactly(self, id: MemberId, began_at: float) -> None:
        """Put a contact in a loss that begins at this time, apart from any earlier one."""
        self.discard(id)
        if began_at not in self._sizes:
            insort(self._oldest_first, began_at)
        self._sizes[began_at] += 1
        self._loss_of[id] = began_at

    def discard(self, id: MemberId) -> None:
        """Remove a contact from its loss, if it has one."""
        began_at = self._loss_of.pop(id, None)
        if began_at is None:
            return
        self._sizes[began_at] -= 1
        if not self._sizes[began_at]:
            del self._sizes[began_at]
            del self._oldest_first[bisect_left(self._oldest_first, began_at)]

    def period_intervals(self, id: MemberId, now: float) -> float:
        """Return the longest time between two retries of a contact, in probe intervals."""
        began_at = self._loss_of[id]
        age = max(0.0, now - began_at) / self._probe_interval_s
        spacing = min(self._rank(began_at) * sqrt(age) * SPACING_PER_ROOT_OF_AGE, age * SPACING_PER_AGE_MAX)
        return spacing * self._sizes[began_at]

    def cost(self, id: MemberId) -> float:
        """Return the inverse of a contact's weight in the queue of due retries. It is at least 1."""
        began_at = self._loss_of[id]
        rank = min(self._rank(began_at), COSTLIEST_RANK)
        crowding = max(1.0, self._sizes[began_at] / SMALL_SIZE_MAX)
        return (rank * crowding) ** 2

    def _rank(self, began_at: float) -> int:
        return len(self._oldest_first) - bisect_left(self._oldest_first, began_at)
