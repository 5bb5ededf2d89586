"""Incoming revocations: rate limiting, storing and relaying them, and removing the revoked member."""

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import RevocationDropped, RevocationMerged
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.members.revocations import revocation_rank
from shoal.protocol.swim.reaper import Reaper
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import (
    Revocation,
)

REVOCATIONS_BURST = 256
REVOCATIONS_PERIOD = 0.125
"""Rate limit for new revocations from gossip: the burst, and then the probe intervals per revocation. Each one costs a
disk write and a broadcast. A later sync delivers those that were dropped."""
SENDERS_MAX = 8
"""The average number of members that send a peer its own revocation. The others just stop answering it."""


class RevocationHandler:
    """Applies verified revocations and reinstatements. `members.revocations` stores them."""

    def __init__(self, context: Context, gossip: Gossiper, keys: KeySharing, reaper: Reaper) -> None:
        self._context = context
        self._gossip = gossip
        self._keys = keys
        self._reaper = reaper
        self._budget = Budget(context.settings.probe_interval_s * REVOCATIONS_PERIOD, REVOCATIONS_BURST)

    def allows(self, now: float, revocation: Revocation) -> bool:
        """Charge a revocation to the rate limit if it is new. Return False if the limit is exceeded."""
        stored = self._context.membership.revocations.get(revocation.subject)
        if stored is not None and revocation_rank(revocation) <= revocation_rank(stored):
            return True
        return self._budget.take(now)

    def merge(self, now: float, revocation: Revocation, *, relay: bool) -> Claim | None:
        """Merge a revocation, and gossip it if `relay` is set. If it is stale, return the one that supersedes it."""
        context = self._context
        subject = revocation.subject
        stored = context.membership.revocations.get(subject)
        is_new = context.membership.revocations.merge(revocation, context.member_s(now, subject))
        for dropped in context.membership.revocations.pop_dropped():
            self._gossip.queue.forget_revocation(dropped)
            context.emit(RevocationDropped(dropped))
        if not is_new:
            return None if stored is None or stored.raw == revocation.raw else Claim(stored)
        context.emit(RevocationMerged(revocation, context.membership.revocations.member_s(subject)))
        if relay:
            self._gossip.broadcast(now, Claim(revocation))
        if revocation.revoked:
            self._keys.record_revocation(revocation)
            if subject == context.own_id:
                context.publish(now, MemberEvent.SELF_REVOKED, subject)
            else:
                self._remove_revoked(now, revocation)
        return None

    def _remove_revoked(self, now: float, revocation: Revocation) -> None:
        """Notify a revoked peer of its revocation, and remove it from all state."""
        context = self._context
        subject = revocation.subject
        key = context.public_key(subject)
        address = context.address(subject)
        notifies = (
            revocation.issuer == context.own_id or context.rng.random() * context.membership.live_count < SENDERS_MAX
        )
        if notifies and key is not None and address is not None:
            self._gossip.send_to_former(subject, key, address, Claim(revocation))
        self._gossip.queue.drop(subject)
        context.publish(now, MemberEvent.REVOKED, subject)
        if (member := context.membership.get(subject)) is not None:
            self._reaper.remove_revoked(now, member, revocation.issuer)
