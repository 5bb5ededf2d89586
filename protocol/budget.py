"""Token-bucket rate limits on the work that other members can cause."""

from collections import OrderedDict
from collections.abc import Hashable
from math import floor

ROUNDING_S = 1e-9
"""Tolerance for floating-point error, which could otherwise reject the last token of a burst."""
HOLDERS_MAX = 4_096
"""Buckets kept. Beyond this the least recently used one is dropped, which refills it."""


class Budget:
    """One token bucket per holder: a burst of `burst` tokens, then one per `period_s` seconds.

    This is the generic cell rate algorithm. It stores only the time at which each bucket will be full, and nothing for
    a full bucket.
    """

    def __init__(self, period_s: float, burst: int) -> None:
        self.burst = burst
        self._period_s = period_s
        self._full_s = burst * period_s
        self._full_at: OrderedDict[Hashable, float] = OrderedDict()

    def take(self, now: float, holder: Hashable = None) -> bool:
        """Take a token from the holder's bucket. Return False if it is empty."""
        held = self._full_at
        full_at = max(now, held.pop(holder, now))
        allowed = full_at + self._period_s - now <= self._full_s + ROUNDING_S
        held[holder] = full_at + self._period_s if allowed else full_at
        while len(held) > HOLDERS_MAX or held[next(iter(held))] <= now:
            held.popitem(last=False)
        return allowed

    def available(self, now: float) -> int:
        """Return the tokens in a bucket that has no holder. The result is negative after `spend` has overdrawn it."""
        spent_s = max(0.0, self._full_at.get(None, now) - now)
        return floor((self._full_s - spent_s + ROUNDING_S) / self._period_s)

    def spend(self, now: float, count: int = 1) -> None:
        """Take tokens from a bucket that has no holder, even if that overdraws it."""
        self._full_at[None] = max(now, self._full_at.get(None, now)) + count * self._period_s
