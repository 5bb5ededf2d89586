"""Graceful leave: send the leave record directly to a sample of members, and retry until enough acknowledge it.

The sequence takes at most 5 s. Afterward all other members are removed from the list, because a node that has stopped
probing cannot report their status. They stay in the address book, and a sync restores the list when the node rejoins.
"""

from functools import partial

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.detector.watch import Watches
from shoal.protocol.swim.effects import Expelled, LeaveEnded, OthersDropped, PersistPresence
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim

LEAVE_LONGEST_S = 5.0
"""The longest that an operator's Ctrl-C waits for the leave."""
LEAVE_FANOUT = 64
"""Members that are sent the leave directly. A cluster up to this size learns of it within milliseconds; in a larger
one, the recipients gossip it."""
LEAVE_ANSWERS_MIN = 3
"""Acks required, if the cluster is large enough. A single recipient could crash before it spreads the leave."""
LEAVE_ROUNDS_MIN = 2
"""Attempts before giving up on members that do not respond. They may be failing themselves."""


class LeaveSequence:
    """A leave in progress. Whether the node has left is kept in `OwnRecord.has_left`."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        local: OwnRecord,
        pinger: Pinger,
        prober: Prober,
        suspicion_table: SuspicionTable,
        watches: Watches,
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._local = local
        self._pinger = pinger
        self._prober = prober
        self._suspicion_table = suspicion_table
        self._watches = watches
        self._ends_at: float | None = None
        self._unanswered: set[MemberId] = set()
        self._answer_count = 0
        self._rounds = 0
        self._wanted = 0

    @property
    def under_way(self) -> bool:
        """Whether a leave is in progress."""
        return self._ends_at is not None

    def begin(self, now: float) -> None:
        """Publish the leave and stop probing and gossiping. `LeaveEnded` follows."""
        context = self._context
        if self.under_way or self._local.has_left:
            if not self.under_way:
                context.emit(LeaveEnded())
            return
        is_reconnecting = context.timers.deadline(Timer.RETRY) is not None
        self._fall_silent(now)
        without = frozenset((context.own_id,))
        self._unanswered = set(context.membership.sample_live(context.rng, LEAVE_FANOUT, without))
        self._unanswered.update(filter(context.membership.is_live, self._watches.watchers))  # or they would accuse it
        self._answer_count = 0
        self._rounds = 0
        self._wanted = min(LEAVE_ANSWERS_MIN, len(self._unanswered))
        if is_reconnecting and not self._unanswered:
            self._unanswered.update(self._unlisted_contacts())  # no ack is required, because all may be gone
        self._ends_at = now + LEAVE_LONGEST_S
        self.handle_timer(now)

    def _unlisted_contacts(self) -> list[MemberId]:
        """Return the most recent contacts that are not on the list.

        After a restart they consider this node alive as soon as it has greeted them, before it knows of any member.
        """
        return [id for id in self._context.book.ids() if self._context.membership.get(id) is None][-LEAVE_FANOUT:]

    def handle_revoked(self, now: float, id: MemberId) -> None:
        """Stop all activity without announcing a leave, because members ignore a revoked node."""
        revocation = self._context.membership.revocations.get(id)
        if revocation is None:
            return
        self.cancel(now)
        if not self._local.has_left:
            self._fall_silent(now)
            self.drop_others(now)
        self._context.emit(Expelled(revocation))

    def _fall_silent(self, now: float) -> None:
        context = self._context
        context.persist_first(PersistPresence(left=True))
        self._prober.stop()
        for timer in (Timer.SYNC, Timer.RETRY, Timer.WATCH, Timer.STOP):
            context.timers.disarm(timer)
        for member in list(context.membership):
            self._suspicion_table.clear(member.id)
        self._local.publish_leave(now)
        context.silent = True
        context.timers.disarm(Timer.GOSSIP)

    def cancel(self, now: float) -> None:
        """Abort a leave in progress and emit `LeaveEnded`."""
        if self.under_way:
            self._end(now)

    def handle_timer(self, now: float) -> None:
        """Resend the leave to members that have not acked it, or finish if enough have or time is up."""
        context = self._context
        if self._ends_at is None:
            return
        if now >= self._ends_at or not self._unanswered or self._repeated_enough():
            self._end(now)
            return
        self._rounds += 1
        wait_s = context.settings.probe_timeout_s
        for id in sorted(self._unanswered):
            self._pinger.ask(now, id, wait_s, partial(self._handle_answer, id), claims=(Claim(self._local.record),))
        context.timers.arm(min(self._ends_at, now + wait_s), Timer.LEAVE)

    def _repeated_enough(self) -> bool:
        return self._answer_count >= self._wanted and self._rounds >= LEAVE_ROUNDS_MIN

    def _handle_answer(self, id: MemberId, now: float, answered: bool) -> None:
        if answered and id in self._unanswered:
            self._unanswered.discard(id)
            self._answer_count += 1
            if self.under_way and not self._unanswered:
                self._end(now)

    def _end(self, now: float) -> None:
        self._ends_at = None
        self._context.timers.disarm(Timer.LEAVE)
        self.drop_others(now)
        self._context.emit(LeaveEnded())

    def drop_others(self, now: float) -> None:
        """Remove all other members from the list, along with their evidence, queued broadcasts and timings."""
        context = self._context
        others = [member for member in context.membership if member.id != context.own_id]
        for member in others:  # facts first, or each member's removal would scan them in the view hash
            context.membership.facts.drop(member.id)
        for member in others:
            context.timers.disarm(Timer.REAP, member.id)
            self._gossip.queue.drop(member.id)
            context.membership.drop(member)
            context.publish(now, MemberEvent.REMOVED, member.id)
        if others:
            context.emit(OthersDropped())
