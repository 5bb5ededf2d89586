"""Estimates how soon the members of one datacenter should respond, to tell one slow member from general overload.

Suppose that A sends facts to B, a *head* that forwards them to other members, and B's ack is late. If only B's host or
link is in trouble, A should *fail over* quickly, and send the facts through another member. If all hosts are
overloaded, that second copy only adds load, makes the next head late too, and causes more failovers. A should then wait
longer.

B's own history cannot tell the cases apart, so B is compared with the typical round trip to its datacenter. Timeouts
grow by an expected queuing delay (`Congestion.delay_s`) only on evidence that goes beyond one member:

* Two members have recently sent late acks. Overload rarely affects one member alone.
* This node's own timers fire late, which shows that its host is busy.
* One member sends a late ack while this node's timers are late. Timers are only slightly late even on a saturated host,
  so the ack is the better measure. It counts only briefly: real overload soon delays another ack, and a single stall
  does not.
"""

from collections import OrderedDict
from heapq import nlargest
from itertools import islice
from math import inf
from statistics import median_low
from typing import NamedTuple

from shoal.protocol.bounded import put_bounded
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.relay.ring import Arc, Ring
from shoal.protocol.ulid import MemberId

LATE_SHARE = 0.5
"""An ack is late if it takes this many gossip intervals longer than expected: 100 ms in the lan profile."""
STEADY_SHARE = 0.05
"""Two round trips that differ by no more than this share are steady."""
MEMORY_INTERVALS = 10
"""Probe intervals for which a late ack is remembered."""
SINGLE_MEMORY_FACTOR = 2
"""One member's late ack counts as overload for this many times its delay, or probe intervals if that is longer."""
SPREAD_MAX = 4
"""Overload is believed to delay one member up to this many times as much as the next."""
LATE_MEMBERS_MAX = 8
"""Members whose late acks are remembered."""
LATENESS_FACTOR = 20
"""Converts the lateness of this node's timers into an expected delay of acks. A head has far more to do than the node
that waits for it, so on a shared host it is much further behind."""
LATENESS_IDLE_S = 0.003
"""Timers are this late even on an idle host."""
DELAY_MAX_INTERVALS = 2
"""The longest expected queuing delay, in probe intervals."""
SAMPLED_MAX = 128
"""Members that are searched for round-trip times, once per probe interval at most."""


class _LateAck(NamedTuple):
    delay_s: float
    forgotten_at: float


class Congestion:
    """The round trip and the queuing delay that acks from one datacenter are expected to have."""

    def __init__(self, context: Context, ring: Ring, datacenter: Arc) -> None:
        self._context = context
        self._ring = ring
        self._datacenter = datacenter
        self._late_s = LATE_SHARE * context.settings.gossip_interval_s
        self._late_acks: OrderedDict[MemberId, _LateAck] = OrderedDict()
        self._typical_s: float | None = None
        self._sampled_at = -inf

    def typical_rtt_s(self, now: float) -> float | None:
        """Return the median round trip of this node's probes to the datacenter, or None if it has measured none."""
        context = self._context
        if now - self._sampled_at >= context.settings.probe_interval_s:
            self._sampled_at = now
            members = (id for id in islice(context.times, SAMPLED_MAX) if self._ring.includes(self._datacenter, id))
            samples = [rtt_s for rtt_s in map(context.times.rtt_s, members) if rtt_s is not None]
            self._typical_s = median_low(samples) if samples else None
        return self._typical_s

    def record_ack(self, now: float, peer: MemberId, rtt_s: float, previous_s: float) -> None:
        """Record the round trip of an ack. `previous_s` is that of the member's ack before it.

        Two nearly equal round trips are no sign of overload: a queuing delay varies, and a slow link's does not.
        """
        is_steady = abs(rtt_s - previous_s) <= STEADY_SHARE * rtt_s
        if rtt_s <= self._late_s or is_steady:
            return
        delay_s = rtt_s - (self.typical_rtt_s(now) or 0.0)
        if delay_s <= self._late_s:
            return
        interval_s = self._context.settings.probe_interval_s
        memory_s = MEMORY_INTERVALS * interval_s
        self._remember(now, peer, delay_s, memory_s)
        # If this node's timers are late, it counts itself as the second late member that `_shared_delay_s` requires.
        if self._local_delay_s > 0:
            brief_s = SINGLE_MEMORY_FACTOR * max(delay_s, interval_s)
            self._remember(now, self._context.own_id, delay_s, min(brief_s, memory_s))

    def _remember(self, now: float, peer: MemberId, delay_s: float, memory_s: float) -> None:
        forgotten_at = now + memory_s
        earlier = self._late_acks.get(peer)
        if earlier is not None and now < earlier.forgotten_at:
            delay_s = max(delay_s, earlier.delay_s)
            forgotten_at = max(forgotten_at, earlier.forgotten_at)
        put_bounded(self._late_acks, peer, _LateAck(delay_s, forgotten_at), LATE_MEMBERS_MAX, refresh=True)

    def delay_s(self, now: float) -> float:
        """Return the expected queuing delay, which is 0 without overload."""
        longest_s = DELAY_MAX_INTERVALS * self._context.settings.probe_interval_s
        return min(max(self._shared_delay_s(now), self._local_delay_s), longest_s)

    @property
    def _local_delay_s(self) -> float:
        return LATENESS_FACTOR * (self._context.late_s - LATENESS_IDLE_S)

    def _shared_delay_s(self, now: float) -> float:
        """Return the longest recent delay, as far as a second member's delay makes it credible."""
        if len(self._late_acks) < 2:
            return 0.0
        recent = [late.delay_s if now < late.forgotten_at else 0.0 for late in self._late_acks.values()]
        longest_s, second_s = nlargest(2, recent)
        return min(longest_s, SPREAD_MAX * second_s)

    def is_overloaded(self, now: float) -> bool:
        """Return whether acks are expected to be late."""
        return self.delay_s(now) > self._late_s

    def has_late_acks(self, now: float) -> bool:
        """Return whether recent acks show overload, and not only this node's timers."""
        return self._shared_delay_s(now) > self._late_s

    def is_outlier(self, now: float, rtt_s: float) -> bool:
        """Return whether a round trip is too long for the datacenter's distance. Under overload, none is."""
        if rtt_s <= self._late_s or self.is_overloaded(now):
            return False
        typical_s = self.typical_rtt_s(now)
        return typical_s is not None and rtt_s > typical_s + self._late_s
