"""Healing: when a failed member refutes its verdict, those that failed with it are probably reachable again too.

Every member has to refute, and every node needs each of those records. Gossip would deliver each a dozen times. The
node pings its failed members instead. A ping carries this node's record and the ack carries the other's, so one round
trip heals both directions:

    a member returns --> ping a few others --> they return too --> ping more ... --> one sync for the rest

Each return pays for `PINGS_PER_RETURN` pings, so the search dies out among hosts that really are dead. Missed pings
count across searches, or a host that stays dead would be pinged again whenever one of its neighbors returned. With
heavy loss, a long split therefore leaves a few members to the closing sync. An unproven address gets a bare ping first,
because another member has triggered the search.

Repairing syncs wait until the search ends. An earlier one would fetch the same records, together with accusations that
are about to be refuted.

Once several members have returned, this node stops relaying refutations, except those of its suspects. Whoever has
declared those members failed is asking them directly. Since gossip brings the others nothing, a different view hash
then starts a sync at once. A member that makes no such search gets the refutations from its own gossip and syncs.
"""

from collections import deque
from functools import partial
from math import inf

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.losses import TOGETHER_INTERVALS
from shoal.protocol.swim.reconnect import Reconnector
from shoal.protocol.swim.sync.sync_limiter import SyncLimiter
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim

PINGS_PER_RETURN = 4
PINGS_AT_ONCE = 8
"""Pings in flight. With more, both sides would often ping each other at the same moment."""
ATTEMPTS_MAX = 5
"""Pings per member and heal. At 15% loss, all of them fail one time in 600."""
MISSES_MAX = 2
"""Missed pings after which a member is left to the `Reconnector`, unless it failed so recently that it still gets
gossip. A member that is running also searches from its own side."""
MISS_INTERVALS = 60
"""Probe intervals after its latest miss for which a member's misses count."""
MASS_RETURN_MIN = 4
"""Returns from which refutations are no longer relayed."""
MASS_RETURN_INTERVALS = 5
"""Probe intervals within which those returns count, and for which their effect lasts after the latest."""


class Heal:
    """Runs one search at a time. The `Reconnector` keeps retrying whoever it misses."""

    def __init__(
        self, context: Context, gossip: Gossiper, pinger: Pinger, reconnector: Reconnector, limiter: SyncLimiter
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._reconnector = reconnector
        self._limiter = limiter
        self._returned_at = deque([-inf], MASS_RETURN_MIN)
        self._is_searching = False
        self._waiting: deque[tuple[MemberId, int]] = deque()
        """The members to ping, with the number of pings that each has had."""
        self._misses: dict[MemberId, tuple[int, float]] = {}
        """How many pings each failed member has missed, and when it missed the latest."""
        self._pings_left = 0
        self._in_flight_count = 0

    def handle_returned(self, now: float, id: MemberId) -> None:
        """Start or extend a search, because a failed member has refuted its verdict."""
        context = self._context
        window_s = MASS_RETURN_INTERVALS * context.settings.probe_interval_s * context.slowdown
        self._returned_at.append(now)
        if now - self._returned_at[0] < window_s:
            context.mass_return_until = now + window_s

        self._misses.pop(id, None)
        if not self._is_searching:
            self._expire_misses(now)
            self._waiting = deque((other, 0) for other in self._failed_with(id))
            if not self._waiting:
                return
            self._is_searching = True
            self._pings_left = 0
            self._limiter.held_until = now + window_s
        self._pings_left += PINGS_PER_RETURN
        context.timers.arm(now, Timer.HEAL)  # the rest of the message may bring more returns

    def _expire_misses(self, now: float) -> None:
        oldest = now - MISS_INTERVALS * self._context.settings.probe_interval_s
        self._misses = {id: (count, at) for id, (count, at) in self._misses.items() if at > oldest}

    def _failed_with(self, id: MemberId) -> list[MemberId]:
        """Return the members that failed at about the same time as this one, in random order."""
        context = self._context
        gone_at = context.membership.writable(id).gone_at
        span_s = TOGETHER_INTERVALS * context.settings.probe_interval_s
        failed = filter(None, map(context.membership.get, context.book.retried_ids()))
        together = (one for one in failed if one.status is Status.FAILED and abs(one.gone_at - gone_at) < span_s)
        ids = [one.id for one in together if not self._reconnector.is_reused(one.address)]
        context.rng.shuffle(ids)
        return ids

    def handle_timer(self, now: float) -> None:
        """Send as many pings as are allowed, or end the search."""
        while self._waiting and self._may_ping:
            id, attempts = self._waiting.popleft()
            if attempts < ATTEMPTS_MAX and self._is_failed(id) and not self._is_backed_off(now, id):
                self._ping(now, id, attempts + 1)
        if not self._in_flight_count:
            self._is_searching = False
            self._waiting.clear()
            self._limiter.held_until = -inf

    @property
    def _may_ping(self) -> bool:
        is_allowed = self._pings_left > 0 and self._in_flight_count < PINGS_AT_ONCE
        return is_allowed and not self._pinger.is_busy and not self._context.standing.has_left

    def _is_failed(self, id: MemberId) -> bool:
        member = self._context.membership.get(id)
        return member is not None and member.status is Status.FAILED

    def _is_backed_off(self, now: float, id: MemberId) -> bool:
        context = self._context
        miss_count, _ = self._misses.get(id, (0, now))
        gets_gossip = context.book.has_failed_since(id, now - context.settings.gossip_to_failed_s)
        return miss_count >= MISSES_MAX and not gets_gossip

    def _ping(self, now: float, id: MemberId, attempts: int) -> None:
        """Ping a member. An unproven address gets a bare ping first, because another member has triggered this."""
        context = self._context
        self._pings_left -= 1
        self._in_flight_count += 1
        claims = (*self._gossip.accusations_against(now, id), Claim(context.membership.writable(context.own_id).record))
        wait_s = context.awareness.scale(context.settings.gossip_interval_s + self._pinger.shortest_wait_s(id))
        self._pinger.ask(now, id, wait_s, partial(self._handle_answer, id, attempts), claims=claims, is_brief=True)

    def _handle_answer(self, id: MemberId, attempts: int, now: float, answered: bool) -> None:
        self._in_flight_count -= 1
        if answered and self._is_failed(id):  # the ping was bare, or the accuser is unknown there
            self._gossip.request_refutation(now, id)
            self._waiting.appendleft((id, attempts))
        elif not answered:
            miss_count, _ = self._misses.get(id, (0, now))
            self._misses[id] = (miss_count + 1, now)
            self._waiting.append((id, attempts))
        self.handle_timer(now)
