"""Token-bucket rate limits on the work that other members can cause."""

from collections import OrderedDict
from collections.abc import Hashable
from math import floor, ulp

ROUNDING_S = 1e-9
"""The least tolerance for floating-point error, which could otherwise reject a token at the moment it is due."""
HOLDERS_MAX = 4_096
"""Buckets kept. Beyond this the least recently used one is dropped, which refills it."""


class Budget:
    """One token bucket per holder: a burst of `burst` tokens, then one per `period_s` seconds.

    A bucket is stored as the time at which it was last full and the number of tokens taken since, and a full bucket is
    not stored. Tokens are counted instead of being added to a time, because a monotonic clock loses precision as the
    host's uptime grows, and the rounding errors would add up.
    """

    def __init__(self, period_s: float, burst: int) -> None:
        self.burst = burst
        self._period_s = period_s
        self._buckets: OrderedDict[Hashable, tuple[float, int]] = OrderedDict()

    def take(self, now: float, holder: Hashable = None) -> bool:
        """Take a token from the holder's bucket. Return False if it is empty."""
        buckets = self._buckets
        full_at, taken = self._read(now, holder)
        allowed = taken < self.burst or taken < self.burst + self._refilled(now, full_at)
        buckets[holder] = (full_at, taken + 1 if allowed else taken)
        buckets.move_to_end(holder)
        while len(buckets) > 1:
            full_at, taken = next(iter(buckets.values()))
            is_full = now - full_at >= taken * self._period_s
            if not is_full and len(buckets) <= HOLDERS_MAX:
                break
            buckets.popitem(last=False)
        return allowed

    def available(self, now: float) -> int:
        """Return the tokens in a bucket that has no holder. The result is negative after `spend` has overdrawn it."""
        full_at, taken = self._read(now, None)
        return self.burst - max(0, taken - self._refilled(now, full_at))

    def spend(self, now: float, count: int = 1) -> None:
        """Take tokens from a bucket that has no holder, even if that overdraws it."""
        full_at, taken = self._read(now, None)
        self._buckets[None] = (full_at, taken + count)

    def _read(self, now: float, holder: Hashable) -> tuple[float, int]:
        """Return when a bucket was last full, and the tokens taken since."""
        bucket = self._buckets.get(holder)
        if bucket is not None:
            full_at, taken = bucket
            if now - full_at < taken * self._period_s - _tolerance_s(now):
                return bucket
        return now, 0

    def _refilled(self, now: float, full_at: float) -> int:
        """Return the whole tokens that were added since a bucket was last full."""
        return floor((now - full_at + _tolerance_s(now)) / self._period_s)


def _tolerance_s(now: float) -> float:
    """Return the rounding error to allow for in a difference of two times. It is 0.12 us after 20 years of uptime."""
    return ROUNDING_S + ulp(now)
