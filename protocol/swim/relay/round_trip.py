"""The timeout after which a link polls its member for an ack.

    timeout = smoothed round trip + 4 * its deviation (RFC 6298)

Suppose that A has 20 batches in flight to B, and B's process stalls for a second. All 20 acks are late. If each were a
sample, one stall would leave A with a long timeout, and A would be slow to repair the next loss.

The batches that are unacknowledged at the same time, a *flight*, therefore give only one sample, and that sample counts
as no more than twice the timeout. A link that stays slow is still learned within four flights.
"""

from math import inf

TIMEOUT_MIN_S = 0.03
GROWTH_MAX = 2
"""The largest sample, as a multiple of the timeout."""


class RoundTrip:
    """The round-trip times of one member's acks, in seconds."""

    def __init__(self, initial_s: float, sample_max_s: float) -> None:
        self.latest_s = initial_s
        """How long the last ack took, whether or not it was a sample."""
        self.average_s = initial_s
        """The moving average of all acks, including those that a stall has delayed."""
        self._smoothed_s = initial_s
        self._deviation_s = initial_s / 2
        self._sample_max_s = sample_max_s
        self._sampled_at = -inf

    @property
    def timeout_s(self) -> float:
        """How long to wait for an ack."""
        return max(TIMEOUT_MIN_S, self._smoothed_s + 4 * self._deviation_s)

    def record(self, now: float, sent_at: float, rtt_s: float, *, is_overloaded: bool) -> None:
        """Record the ack of a batch. Under overload, late acks are the rule, so each one is a full sample."""
        self.latest_s = rtt_s
        self.average_s += (min(rtt_s, self._sample_max_s) - self.average_s) / 8
        is_same_flight = sent_at < self._sampled_at
        if is_same_flight and not is_overloaded:
            return
        self._sampled_at = now
        sample_s = min(rtt_s, self._sample_max_s, inf if is_overloaded else GROWTH_MAX * self.timeout_s)
        self._deviation_s += (abs(sample_s - self._smoothed_s) - self._deviation_s) / 4
        self._smoothed_s += (sample_s - self._smoothed_s) / 8
