"""Removal of members from the list: reaping after a timeout, pruning on request, replacement and revocation.

A failed or departed member stays on the list for `Settings.reap_after_s`. Reaping leaves a tombstone with its last
incarnation, so that stale gossip cannot bring it back. A newcomer has no tombstones, so reaping also drops the queued
gossip about the member. A node without peers cannot drain its queue, and would pass that gossip to the next to join.

An ephemeral member stays only for `EPHEMERAL_LISTED_S`, unless it has failed and its datacenter has no live member: the
list is then the only record that the site is down. It keeps its contact too, so a long split still heals.

A member whose name has passed to a successor is retired: it is reaped as soon as it has failed or left. Each node
decides this from its own list. Unlike a prune, it keeps the contact, so a member that was only partitioned can return.
"""

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.effects import ChangeKind
from shoal.protocol.swim.facts.publisher import FactPublisher
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.members.datacenters import datacenter_in
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.timers import Timer
from shoal.protocol.swim.values.evidence import Cause
from shoal.protocol.ulid import MemberId

PREDECESSORS_MAX = 8
"""Namesakes examined per change, since thousands of suspects can share a name. Each is also checked when it fails."""
EPHEMERAL_LISTED_S = 300.0
"""Long enough for a partition to raise its alert before Prometheus loses the targets on the other side."""


def listed_for_s(context: Context, member: Member, status: Status) -> float:
    """Return how long a member that has failed or left stays on the list, as things stand."""
    usual_s = context.settings.reap_after_s
    if not member.record.is_ephemeral:
        return usual_s
    datacenter = datacenter_in(member.record).lower()
    is_needed = status is Status.FAILED and not context.datacenters.has_alive_member(datacenter)
    return usual_s if is_needed else min(usual_s, EPHEMERAL_LISTED_S)


class Reaper:
    """Owns the reap timers, and cleans up after a member is removed."""

    def __init__(
        self, context: Context, gossip: Gossiper, facts: FactPublisher, keys: KeySharing, suspicions: SuspicionTable
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._facts = facts
        self._keys = keys
        self._suspicions = suspicions

    def handle_failed(self, now: float, id: MemberId) -> None:
        """Schedule a failed member for reaping, or remove it now if it was pruned or replaced."""
        member = self._context.membership.get(id)
        if member is None:
            return
        self.schedule(now, member)
        if member.entry.eviction is None:  # a lone node's queue does not drain, and would show a newcomer a ghost
            self._gossip.queue.forget(member.record)
        if not self.prune_if_requested(now, member):
            self._context.publish(now, MemberEvent.UNREACHABLE, id)
            if not self._retire_if_replaced(now, member):
                self.retire_predecessors(now, member)
        self.reap_surplus(now)

    def retire_predecessors(self, now: float, member: Member) -> None:
        """Remove the failed and departed members whose name this member has taken over."""
        membership = self._context.membership
        for id in membership.names.gone(member.name, PREDECESSORS_MAX):
            other = membership.get(id)
            if other is not None and membership.successor(other) is member:
                if other.status is Status.FAILED:
                    self._context.change(
                        now, ChangeKind.LEAVE, other, status=Status.LEFT, by=member.id, cause=Cause.REPLACED
                    )
                self._retire_if_replaced(now, other)

    def _retire_if_replaced(self, now: float, member: Member) -> bool:
        """Reap a member that has a successor. The tombstone is backdated, so that peers reap it when they sync."""
        if self._context.membership.successor(member) is None:
            return False
        self.reap(now, member, now - self._context.settings.reap_after_s, Cause.REPLACED, is_news=True)
        return True

    def reap_surplus(self, now: float) -> None:
        """Reap the longest-gone members early if there are too many, so that churn cannot exhaust memory."""
        while (member := self._context.membership.surplus()) is not None:
            self.reap(now, member, member.gone_at)

    def prune_if_requested(self, now: float, member: Member) -> bool:
        """Reap a member at once if it was forced to leave with `prune`. Return whether it was reaped."""
        eviction = member.entry.eviction
        if eviction is None or not eviction.prune or member.status is not Status.LEFT:
            return False
        self._context.counters.prunes += 1
        self.reap(now, member, gone_at=now - self._context.settings.reap_after_s, is_news=True)
        self._context.publish(now, MemberEvent.LEFT, member.id)
        return True

    def schedule(self, now: float, member: Member) -> None:
        """Set the reap timer of a member that has failed or left."""
        if not member.is_live:
            at = max(now, member.gone_at + listed_for_s(self._context, member, member.status))
            if member.record.is_ephemeral:  # its datacenter may return
                at = min(at, now + EPHEMERAL_LISTED_S)
            is_replaced = self._context.membership.successor(member) is not None
            self._context.timers.arm(now if is_replaced else at, Timer.REAP, member.id)

    def reap(
        self, now: float, member: Member, gone_at: float, cause: Cause | None = None, *, is_news: bool = False
    ) -> None:
        """Remove a member, and leave a tombstone that dates from `gone_at`.

        `is_news` means that the peers need the queued claims about the member in order to remove it too.
        """
        self._context.change(now, ChangeKind.REAP, member, status=Status.LEFT if cause else None, cause=cause)
        self._forget(now, member, gone_at, is_news=is_news)

    def drop_if_unheard(self, now: float, id: MemberId) -> None:
        """Remove a member that the cluster has removed, if it has failed here and this node does not vouch for it."""
        member = self._context.membership.get(id)
        if member is not None and not member.is_live and id in self._context.unheard:
            self._context.change(now, ChangeKind.REAP, member, cause=Cause.REMOVED)
            self._forget(now, member, member.gone_at)

    def _forget(self, now: float, member: Member, gone_at: float, *, is_news: bool = False) -> None:
        has_peers = self._context.membership.live_count > 1
        if not (is_news and has_peers):
            self._gossip.queue.drop(member.id)
        self._suspicions.clear(member.id)
        self._context.timers.disarm(Timer.REAP, member.id)
        self._facts.drop(member.id)
        self._context.membership.forget(member, gone_at)
        self._context.publish(now, MemberEvent.REMOVED, member.id)

    def forget_peer_state(self, now: float, id: MemberId) -> None:
        """Drop the timings, address proof and key state of a removed member."""
        del now
        self._context.unheard.discard(id)
        self._context.times.forget(id)
        self._gossip.proofs.forget(id)
        self._keys.forget(id)

    def handle_timer(self, now: float, id: MemberId) -> None:
        """Reap a member whose time on the list is up."""
        member = self._context.membership.get(id)
        if member is None or member.is_live or id == self._context.own_id:
            return
        reap_after_s = self._context.settings.reap_after_s
        if now >= member.gone_at + listed_for_s(self._context, member, member.status):
            # An early tombstone is backdated, so that a peer that ignores the ephemeral flag also reaps the member
            # when it syncs.
            self.reap(now, member, min(member.gone_at, now - reap_after_s))
        elif not self._retire_if_replaced(now, member):
            self.schedule(now, member)

    def remove_revoked(self, now: float, member: Member, issuer: MemberId) -> None:
        """Remove a revoked member. It needs no tombstone, because the revocation keeps it out."""
        context = self._context
        subject = member.id
        if not member.record.has_left:
            context.change(now, ChangeKind.LEAVE, member, status=Status.LEFT, by=issuer, note="revoked")
        self._suspicions.clear(subject)
        context.timers.disarm(Timer.REAP, subject)
        context.change(now, ChangeKind.REAP, member, status=Status.LEFT, by=issuer, note="revoked")
        self._facts.drop(subject)
        context.membership.drop(member)
        context.publish(now, MemberEvent.REMOVED, subject)
