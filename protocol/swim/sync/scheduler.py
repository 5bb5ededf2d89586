"""Starts every sync of this node. A request starts at once, stays pending or is dropped, as `POLICIES` says."""

from collections.abc import Callable

from shoal.protocol.address import Address
from shoal.protocol.path_condition import PathCondition
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.sync.reasons import POLICIES, SyncReason
from shoal.protocol.swim.sync.sync_limiter import OwnSync, Pair, SyncLimiter
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId

PENDING_MAX = 64
"""Peers with a pending request. Further requests are dropped, and the view hash reveals what they would have fixed."""


class SyncScheduler:
    """The pending and running syncs. `dial` opens the stream of a sync, and returns its number."""

    def __init__(self, context: Context, dial: Callable[[MemberId, Address], int]) -> None:
        self.limiter = SyncLimiter(context)
        self.pending: dict[MemberId, SyncReason] = {}
        """One request per peer, the oldest first."""
        self._context = context
        self._dial = dial

    def request(self, now: float, peer: MemberId, reason: SyncReason, pair: Pair | None = None) -> None:
        """Ask for a sync with a peer. `pair` has the view hashes that prompted it."""
        policy = POLICIES[reason]
        if not policy.is_queued:
            self._try_begin(now, peer, reason, pair)
            return
        has_capacity = peer not in self.pending and len(self.pending) < PENDING_MAX
        is_more_urgent = peer in self.pending and not policy.is_limited
        if has_capacity or is_more_urgent:
            self.pending[peer] = reason
            self.begin_pending(now)
        elif not policy.is_limited:
            self._try_begin(now, peer, reason)

    def begin_pending(self, now: float) -> None:
        """Start the pending syncs that the limits allow, and try the others again after a gossip interval."""
        context = self._context
        for peer, reason in list(self.pending.items()):
            if context.standing.has_left or not context.membership.is_live(peer):
                del self.pending[peer]
            else:
                self._try_begin(now, peer, reason)
        if self.pending:
            context.timers.arm(now + context.settings.gossip_interval_s, Timer.SYNC_PENDING)

    def _try_begin(self, now: float, peer: MemberId, reason: SyncReason, pair: Pair | None = None) -> None:
        context = self._context
        address = context.address(peer)
        if context.standing.has_left or address is None or not self.limiter.may_begin(now, peer, POLICIES[reason]):
            return
        self.pending.pop(peer, None)  # any sync serves an earlier request
        self.limiter.begin(self._dial(peer, address), OwnSync(peer, reason, pair, now))
        context.counters.syncs += 1
        context.counters.syncs_by_reason[reason.value] += 1
        context.trace("sync", peer, result="begun", why=reason.value)

    def handle_ended(self, now: float, stream: int, *, finished: bool) -> OwnSync | None:
        """Handle the end of any stream, and return the sync that this node had started on it."""
        context = self._context
        sync = self.limiter.end(now, stream, finished=finished)
        if sync is None:
            return None
        took_s = now - sync.began_at
        context.trace("sync", sync.peer, result="done" if finished else "aborted", took_s=took_s)
        if finished:
            context.counters.sync_times.add(took_s)
        has_accused = finished and sync.reason is not SyncReason.REFUTATION
        if has_accused and self._is_tcp_only_suspect(sync.peer):
            # A pending accusation is newer than this sync, and still has to be delivered.
            is_delivered = self.pending.get(sync.peer) is not SyncReason.ACCUSATION
            self.request(now, sync.peer, SyncReason.REFUTATION if is_delivered else SyncReason.ACCUSATION)
        return sync

    def handle_lacks_facts(self, now: float, id: MemberId) -> None:
        """Bring a member without the relay tree the facts that gossip cannot."""
        self.request(now, id, SyncReason.PUSH_WITHOUT_TREE)

    def handle_suspected(self, now: float, id: MemberId) -> None:
        """Deliver an accusation by a sync if pings cannot."""
        if self._is_tcp_only_suspect(id):
            self.request(now, id, SyncReason.ACCUSATION)

    def _is_tcp_only_suspect(self, id: MemberId) -> bool:
        member = self._context.membership.get(id)
        is_tcp_only = self._context.paths.get(id) is PathCondition.TCP_ONLY
        return is_tcp_only and member is not None and member.status is Status.SUSPECT
