"""Rate limits for the syncs that this node starts.

An insider can report a different view hash at will and then drag out every sync. Concurrent syncs are therefore
limited, slow peers get a backoff, and the periodic sync is exempt from both.
"""

from collections import OrderedDict
from dataclasses import dataclass

from shoal.protocol.bounded import back_off, put_bounded
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.peer_table import ARRIVING
from shoal.protocol.swim.sync.load import Load
from shoal.protocol.ulid import MemberId

MISMATCH_QUIET_S = 1.0
"""Time after the last broadcast in which a differing view may still converge through gossip."""
CONGESTED_SIZE = 2_600
"""Queued bytes about members (two datagrams) above which a differing view triggers a sync immediately. Gossip alone
takes 4 s to converge when 50 nodes start together, and 25 s for 300."""
UNQUIET_LONGEST_S = 10.0
"""Longest wait for gossip to go quiet. Otherwise a member that updates its record constantly would block all
repairs."""
FACTS_SYNC_PAUSE_S = 3.0
"""While facts are being spread, how long every ack must have shown a different view. A fact in flight causes a brief
difference, and a lost one a lasting difference. The wait is longer after an expensive sync."""
AGREED_INTERVALS = 3
"""Probe intervals of matching acks after which an earlier difference is forgotten."""
SYNC_PAUSE_S = 1.0
"""Minimum time between the starts of two syncs."""
SYNCS_MAX = 3
"""Concurrent outgoing syncs, each with a different peer, so that one unresponsive peer cannot block repairs."""
SYNC_LONGEST_S = 30.0
"""A sync that runs longer continues, but no longer takes a slot. A peer can drag one out for two minutes."""
BACKOFF_LONGEST_S = 64
"""Maximum backoff. After an unfinished sync the backoff starts at 2 s and doubles."""
SLOW_MIN_S = 5.0
"""Duration at which a sync counts as slow. One over a 300 ms link takes 4 s."""
BACKOFF_FACTOR = 8
"""Backoff after a slow sync, as a multiple of its duration. It keeps a few slow insiders from occupying every slot."""
RECENT_S = 30.0
"""The last slot is reserved for long-lived peers or, if there are none, for peers without a sync in this time."""
RECENT_MAX = 64
"""Peers whose last sync time is remembered."""
BACKOFFS_MAX = 1_024
"""Peers whose backoff is remembered. Beyond this the oldest backoff ends early."""
SETTLED_MAX = 256
"""Pairs of view hashes remembered as irreconcilable."""

Pair = tuple[int, int]
"""This node's view hash, and a peer's."""


@dataclass(frozen=True, slots=True)
class OwnSync:
    """A sync that this node started."""

    peer: MemberId
    pair: Pair | None
    """The view hashes that triggered it, or None if it had another reason."""
    began_at: float


class SyncLimiter:
    """Tracks this node's outgoing syncs, and decides whether to start another."""

    def __init__(self, context: Context, gossip: Gossiper) -> None:
        self._context = context
        self._gossip = gossip
        self._under_way: dict[int, OwnSync] = {}
        """By stream."""
        self._last_at = float("-inf")
        self._ended: OrderedDict[MemberId, float] = OrderedDict()
        """When the last syncs ended, by peer."""
        self._waits_since: float | None = None
        """When a differing view began waiting for gossip to go quiet."""
        self._differs_since: float | None = None
        """The time of the first of the acks in a row that have shown a different view."""
        self._last_took_s = 0.0
        self.load = Load()
        self.settled: OrderedDict[Pair, None] = OrderedDict()
        """Pairs of view hashes that a sync could not reconcile, because one side rejects an entry of the other."""
        self.backoffs: OrderedDict[MemberId, tuple[int, float]] = OrderedDict()
        """Slow or failing peers: consecutive failures, and until when their view hash is ignored."""

    def may_begin(self, now: float, peer: MemberId, *, is_periodic: bool) -> bool:
        """Return whether a sync with a peer may start now."""
        if any(sync.peer == peer for sync in self._under_way.values()):
            return False
        if is_periodic:
            return True
        if self.load.is_running(now):
            return False
        if now - self._last_at < SYNC_PAUSE_S and self._context.membership.live_count > 1:
            return False  # a node that is alone is exempt, so it can try its contacts quickly
        count = sum(now - sync.began_at < SYNC_LONGEST_S for sync in self._under_way.values())
        return count < SYNCS_MAX - 1 or (count < SYNCS_MAX and self._may_use_last_slot(now, peer))

    def _may_use_last_slot(self, now: float, peer: MemberId) -> bool:
        long_lived_peers = self._context.long_lived_peers
        if len(long_lived_peers):
            return peer in long_lived_peers
        return now - self._ended.get(peer, float("-inf")) >= RECENT_S

    def begin(self, now: float, stream: int, peer: MemberId, pair: Pair | None) -> None:
        """Record the start of a sync."""
        self._last_at = now
        self._waits_since = self._differs_since = None
        self._under_way[stream] = OwnSync(peer, pair, now)

    def record_agreement(self, agreed_s: float) -> None:
        """Record that a peer has the same view. `agreed_s` is the time since any peer showed a different one."""
        self._differs_since = None
        if agreed_s >= AGREED_INTERVALS * self._context.settings.probe_interval_s:  # gossip has reconciled them
            self._waits_since = None

    def is_due(self, now: float) -> bool:
        """Record that a peer has a different view, and return whether to stop waiting for gossip to reconcile it."""
        if self._differs_since is None:
            self._differs_since = now
        queue = self._gossip.queue
        is_quiet = not len(queue) and now - self._gossip.quiet_since >= MISMATCH_QUIET_S
        is_congested = queue.size - queue.accusations_size > CONGESTED_SIZE  # ring checks repair accusations
        awaits_facts = self._context.peers.doubted_count and not self._context.membership.facts.is_full
        if is_congested or awaits_facts:
            return True
        if is_quiet:
            if now - self._context.facts_moved_at >= MISMATCH_QUIET_S:
                return True
            pause_s = max(self._context.awareness.scale(FACTS_SYNC_PAUSE_S), BACKOFF_FACTOR * self._last_took_s)
            return now - self._differs_since >= min(pause_s, UNQUIET_LONGEST_S)
        if self._waits_since is None:
            self._waits_since = now
        return now - self._waits_since >= UNQUIET_LONGEST_S

    def is_useless(self, now: float, peer: MemberId, pair: Pair) -> bool:
        """Return whether these views are irreconcilable or the peer is in backoff, unless facts are missing."""
        awaits_peer = self._context.peers.is_doubted(peer) and not self._context.membership.facts.is_full
        if awaits_peer or self._context.peers.count(ARRIVING):
            return False
        return pair in self.settled or (peer in self.backoffs and now < self.backoffs[peer][1])

    def find(self, stream: int) -> OwnSync | None:
        """Return the sync that this node began on a stream."""
        return self._under_way.get(stream)

    def settle(self, pair: Pair) -> None:
        """Record that a sync did not reconcile two views."""
        put_bounded(self.settled, pair, None, SETTLED_MAX)

    def end(self, now: float, stream: int, *, finished: bool) -> OwnSync | None:
        """Record the end of a sync and return it. A slow or unfinished one puts the peer in backoff."""
        self.load.handle_ended(stream)
        sync = self._under_way.pop(stream, None)
        if sync is None:
            return None
        put_bounded(self._ended, sync.peer, now, RECENT_MAX, refresh=True)
        count, _ = self.backoffs.pop(sync.peer, (0, 0.0))
        count, took_s = 0 if finished else count + 1, now - sync.began_at
        self._last_took_s = took_s if finished else 0.0
        wait_s = back_off(SYNC_PAUSE_S, BACKOFF_LONGEST_S, count) if count else 0.0
        if took_s >= SLOW_MIN_S:
            wait_s = max(wait_s, BACKOFF_FACTOR * took_s)
        if wait_s:
            put_bounded(self.backoffs, sync.peer, (count, now + min(wait_s, BACKOFF_LONGEST_S)), BACKOFFS_MAX)
        return sync
