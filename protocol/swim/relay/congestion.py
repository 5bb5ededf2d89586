"""How overloaded this node and its peers are, which all links take into account.

A failover sends facts a second time. If a member was only slow, that makes it slower, and the next member too. Overload
rarely affects one link alone, so a late ack on any link, or this node's own late timers, lengthen every timeout.
"""

from math import inf

from shoal.protocol.swim.context import Context

MEMORY_INTERVALS = 10
"""Probe intervals for which a late ack is remembered."""
LATENESS_FACTOR = 20
"""A relay has far more to do than the node that waits for it, so on a shared host it is that much further behind."""
LATENESS_IDLE_S = 0.003
"""Timers are this late even on an idle host."""
DELAY_MAX_INTERVALS = 2


class Congestion:
    """The queuing delay that acks are expected to have."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._peak_s = 0.0
        self._peak_until = -inf

    def record_ack(self, now: float, delay_s: float) -> None:
        """Record how much longer than the network's round trip an ack took."""
        settings = self._context.settings
        if delay_s > settings.gossip_interval_s:
            self._peak_s = max(delay_s, self._peak_s if now < self._peak_until else 0.0)
            self._peak_until = now + MEMORY_INTERVALS * settings.probe_interval_s

    def delay_s(self, now: float) -> float:
        """Return the expected delay, which is 0 without overload."""
        context = self._context
        observed_s = self._peak_s if now < self._peak_until else 0.0
        local_s = LATENESS_FACTOR * (context.late_s - LATENESS_IDLE_S)
        return min(max(observed_s, local_s), DELAY_MAX_INTERVALS * context.settings.probe_interval_s)
