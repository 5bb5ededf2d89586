"""When this node begins a sync: which differing view is worth one, and with whom it may begin another.

An insider can show a view that differs as often as it likes, and draw each sync out. So there are few places, a peer
that was slow has to wait, and the periodic sync (`Streams`) has a separate place.
"""

from collections import OrderedDict
from dataclasses import dataclass

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.ulid import MemberId

MISMATCH_QUIET_S = 1.0
"""A differing view hash is given this long after the last broadcast to settle by itself."""
CONGESTED_SIZE = 2_600
"""Bytes of broadcasts, two datagrams' worth, beyond which a differing view is worth a sync at once. Each is sent 6 to
16 times, 15 datagrams a second: gossip alone takes 4 s for 50 that start together, and 25 s for 300."""
UNQUIET_LONGEST_S = 10.0
"""A differing view is worth a sync after this time though news is on its way without end: a member that changed its
record three times a second kept others from ever learning what they had missed."""
FACTS_SYNC_PAUSE_S = 3.0
"""Between two syncs while facts are broadcast, which alone would explain a differing view."""
SYNC_PAUSE_S = 1.0
"""At most one sync is started per second, whatever views differ."""
SYNCS_MAX = 3
"""Syncs of our own in flight at once, each with another peer: one that never answers must not stop the repair."""
SYNC_LONGEST_S = 30.0
"""A sync that takes longer goes on, but holds up no other: a peer may draw it out for two minutes."""
BACKOFF_LONGEST_S = 64
"""Seconds, at most, for which a peer that did not finish syncs is no reason to begin another; doubles from 2."""
SLOW_MIN_S = 5.0
"""A sync that takes so long is slow: over a link of 300 ms it takes 4 s."""
BACKOFF_FACTOR = 8
"""A peer that took at least 5 s for a sync is no reason to begin another for eight times as long: three insiders held
all three places, and a member that was away learned of a revocation after an hour."""
RECENT_S = 30.0
"""The last free place is for old acquaintances; where there are none, for who had no sync for so long."""
RECENT_MAX = 64
"""Peers remembered with the end of their last sync; beyond it the oldest goes, and counts as one without a sync."""
BACKOFFS_MAX = 1_024
"""Peers remembered as slow or unfinished; beyond it the one that was so the longest ago is asked again."""
SETTLED_MAX = 256
"""Pairs of hashes remembered as settled; each change of a view makes new ones."""

Pair = tuple[int, int]
"""This node's view hash, and a peer's."""


@dataclass(frozen=True, slots=True)
class OwnSync:
    """A sync that this node began."""

    peer: MemberId
    pair: Pair | None
    """The view hashes for which it was begun; None for one begun for another reason."""
    began_at: float


class SyncLimiter:
    """The syncs that this node began, and those that it does not begin."""

    def __init__(self, context: Context, gossip: Gossiper) -> None:
        self._context = context
        self._gossip = gossip
        self._under_way: dict[int, OwnSync] = {}
        """By stream."""
        self._last_at = float("-inf")
        self._ended: OrderedDict[MemberId, float] = OrderedDict()
        """When the last syncs ended, by peer."""
        self._waits_since: float | None = None
        """Since when a differing view has waited for the news that is on its way."""
        self.settled: OrderedDict[Pair, None] = OrderedDict()
        """Pairs of view hashes that a sync did not bring together: what one side does not admit stays so."""
        self.backoffs: OrderedDict[MemberId, tuple[int, float]] = OrderedDict()
        """Peers that were slow, or did not finish: how often in a row, and until when their view hash is ignored."""

    def may_begin(self, now: float, peer: MemberId, *, is_periodic: bool) -> bool:
        """Return whether there is a place for a sync with a peer."""
        if any(sync.peer == peer for sync in self._under_way.values()):
            return False
        if is_periodic:
            return True
        if now - self._last_at < SYNC_PAUSE_S and self._context.membership.live_count > 1:
            return False  # a node that is alone tries its contacts one after the other: the first may be gone
        count = sum(now - sync.began_at < SYNC_LONGEST_S for sync in self._under_way.values())
        return count < SYNCS_MAX - 1 or (count < SYNCS_MAX and self._may_use_last_slot(now, peer))

    def _may_use_last_slot(self, now: float, peer: MemberId) -> bool:
        long_lived_peers = self._context.long_lived_peers
        if len(long_lived_peers):
            return peer in long_lived_peers
        return now - self._ended.get(peer, float("-inf")) >= RECENT_S

    def begin(self, now: float, stream: int, peer: MemberId, pair: Pair | None) -> None:
        """Note that a sync was begun."""
        self._last_at, self._waits_since = now, None
        self._under_way[stream] = OwnSync(peer, pair, now)

    def is_due(self, now: float) -> bool:
        """Return whether dissemination has had its time to bring views together, or has too much to do."""
        quiet = not len(self._gossip.queue) and now - self._gossip.quiet_since >= MISMATCH_QUIET_S
        if quiet and len(self._gossip.fact_queue):  # facts may change without end: claims about members must not wait
            quiet = now - self._last_at >= FACTS_SYNC_PAUSE_S
        if quiet or self._context.awaited or self._gossip.queued_size > CONGESTED_SIZE:
            return True
        self._waits_since = now if self._waits_since is None else self._waits_since
        return now - self._waits_since >= UNQUIET_LONGEST_S

    def is_useless(self, now: float, peer: MemberId, pair: Pair) -> bool:
        """Return whether a sync for a differing view would bring nothing, or the peer was slow a moment ago."""
        return pair in self.settled or (peer in self.backoffs and now < self.backoffs[peer][1])

    def find(self, stream: int) -> OwnSync | None:
        """Return the sync that this node began on a stream."""
        return self._under_way.get(stream)

    def settle(self, pair: Pair) -> None:
        """Note that a sync has not brought two views together."""
        self.settled[pair] = None
        if len(self.settled) > SETTLED_MAX:
            self.settled.popitem(last=False)

    def end(self, now: float, stream: int, *, finished: bool) -> OwnSync | None:
        """End a sync, and return it.

        A peer that was slow is ignored for a while, and one that did not finish for twice as long each time.
        """
        sync = self._under_way.pop(stream, None)
        if sync is None:
            return None
        self._ended.pop(sync.peer, None)
        self._ended[sync.peer] = now
        if len(self._ended) > RECENT_MAX:
            self._ended.popitem(last=False)
        count, _ = self.backoffs.pop(sync.peer, (0, 0.0))
        count, took_s = 0 if finished else count + 1, now - sync.began_at
        wait_s = 2.0 ** min(count, 16) * SYNC_PAUSE_S if count else 0.0
        if took_s >= SLOW_MIN_S:
            wait_s = max(wait_s, BACKOFF_FACTOR * took_s)
        if wait_s:
            self.backoffs[sync.peer] = (count, now + min(wait_s, BACKOFF_LONGEST_S))
            if len(self.backoffs) > BACKOFFS_MAX:
                self.backoffs.popitem(last=False)
        return sync
