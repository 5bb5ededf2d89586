"""Spreads facts that are too large for gossip by push-pull syncs along a spanning tree rooted at their owner.

Gossip sends one datagram per peer and round, and cannot carry a larger fact. A node that receives more than a datagram
of one owner's facts within a gossip interval therefore syncs with its children in the tree. The tree is a 4-ary heap of
the live members sorted by ID, starting at the owner. Every member computes the same tree, so each is synced once and
the depth is log4 n. The subtree of a member that is down or runs an older release gets the facts by periodic syncs.

Facts that their owner has sent to every member (`direct_facts`) are not counted. Pushes wait while a load runs.
"""

from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import FACT_BROADCAST_SIZE_MAX
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact

PUSH_FANOUT = 4
"""Children per member: two hops reach 20 members, and five hops 1,364."""
PUSHES_MAX = 2 * PUSH_FANOUT
"""Syncs in flight."""
PUSHES_BURST = 8 * PUSH_FANOUT
"""Syncs allowed in a burst; after that, one per gossip interval."""

DialSync = Callable[[MemberId], int | None]
"""Opens a sync with a member and returns its stream; None if it cannot be opened."""


class FactPush:
    """Schedules the syncs with this node's children. `Streams` runs them and reports when each has finished."""

    def __init__(self, context: Context, dial: DialSync, is_loading: Callable[[float], bool]) -> None:
        self._context = context
        self._dial = dial
        self._is_loading = is_loading
        self._window_s = context.settings.gossip_interval_s
        self._budget = Budget(self._window_s, PUSHES_BURST)
        self._recent: OrderedDict[MemberId, tuple[float, int]] = OrderedDict()
        """By owner: when its current window began, and the bytes of its new facts since then."""
        self._ring: list[MemberId] = []
        self._ring_at = float("-inf")
        """The sorted live members, which are reused for one window, and when they were sorted."""
        self._in_flight: dict[int, MemberId] = {}
        self._repeats: set[MemberId] = set()
        """Peers whose sync may be past the point where it would include the latest facts."""
        self._postponed: set[MemberId] = set()
        """Owners whose facts are pushed when the sync that is loading them has ended."""

    def record_fact(self, now: float, fact: Fact) -> None:
        """Count a new fact, and push once its owner's recent facts exceed a datagram."""
        owner = fact.owner
        recent = self._recent
        while recent and next(iter(recent.values()))[0] <= now - self._window_s:
            recent.popitem(last=False)
        member = self._context.membership.get(owner)
        if member is None or now - member.first_seen < self._window_s:  # these facts come with a join
            return
        if self._context.peers.is_doubted(owner):  # this node is catching up, so its children are ahead of it
            return
        since, size = recent.get(owner, (now, 0))
        size += len(fact.raw)
        recent[owner] = (since, size)
        if size <= FACT_BROADCAST_SIZE_MAX:
            return
        if self._is_loading(now):
            self._postponed.add(owner)
        else:
            self._push_to_children(now, owner)

    def _push_to_children(self, now: float, owner: MemberId) -> None:
        for child in self._children(now, owner):
            self._push(now, child)

    def handle_opened(self, stream: int) -> None:
        """Record that a sync is about to begin, so it includes all facts so far."""
        if stream in self._in_flight:
            self._repeats.discard(self._in_flight[stream])

    def handle_ended(self, now: float, stream: int, *, finished: bool) -> None:
        """Record the end of a sync, and repeat it if more facts arrived while it ran."""
        peer = self._in_flight.pop(stream, None)
        if peer in self._repeats:
            self._repeats.remove(peer)
            if finished:
                self._push(now, peer)
        if self._postponed and not self._is_loading(now):
            owners = sorted(self._postponed)
            self._postponed.clear()
            for owner in owners:
                self._push_to_children(now, owner)

    def _children(self, now: float, owner: MemberId) -> list[MemberId]:
        if now - self._ring_at >= self._window_s:
            self._ring = sorted(self._context.membership.live_ids())
            self._ring_at = now
        ring = self._ring
        if not ring:
            return []
        root = bisect_left(ring, owner)
        first = (bisect_left(ring, self._context.own_id) - root) % len(ring) * PUSH_FANOUT + 1
        return [ring[(root + index) % len(ring)] for index in range(first, min(first + PUSH_FANOUT, len(ring)))]

    def _push(self, now: float, peer: MemberId) -> None:
        if peer in self._in_flight.values():
            self._repeats.add(peer)
        elif len(self._in_flight) < PUSHES_MAX and self._budget.take(now) and (stream := self._dial(peer)) is not None:
            self._in_flight[stream] = peer
