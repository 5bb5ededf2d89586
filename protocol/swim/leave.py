"""A graceful leave: send it to some members at once, repeat it until enough have answered, and take 5 s at most.

Then all others go from the list: a node that has left watches nobody, and shows no statuses that it does not watch.
They stay in the address book, and a sync brings the list when the node returns.
"""

from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Answered, Pinger
from shoal.protocol.swim.detector.probe import Prober
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.effects import Expelled, LeaveEnded, OthersDropped, PersistPresence
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.member_events import MemberEvent
from shoal.protocol.swim.own_record import OwnRecord
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim

LEAVE_LONGEST_S = 5.0
"""Design 7. An operator's Ctrl-C is not kept waiting longer."""
LEAVE_FANOUT = 64
"""Members that are sent the leave directly, by 64 datagrams at once: in a cluster of that size all know within
milliseconds; in a larger one each broadcasts it. (With 8 of 20 the last one knew after one more round of gossip, 0.2
s.)"""
LEAVE_ANSWERS_MIN = 3
"""Members that must have answered, where there are as many: one could crash with the news."""
LEAVE_ROUNDS_MIN = 2
"""Rounds before those who do not answer (they may be failing themselves) are given up on."""


class LeaveSequence:
    """The state between the leave and the exit; `has_left` itself is in OwnRecord."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        local: OwnRecord,
        pinger: Pinger,
        prober: Prober,
        suspicion_table: SuspicionTable,
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._local = local
        self._pinger = pinger
        self._prober = prober
        self._suspicion_table = suspicion_table
        self._ends_at: float | None = None
        self._unanswered: set[MemberId] = set()
        self._answer_count = 0
        self._rounds = 0
        self._wanted = 0

    @property
    def under_way(self) -> bool:
        """Whether a leave has begun and not ended."""
        return self._ends_at is not None

    def begin(self, now: float) -> None:
        """Publish the leave; the engine goes silent, and LeaveEnded follows."""
        context = self._context
        if self.under_way or self._local.has_left:
            if not self.under_way:
                context.emit(LeaveEnded())
            return
        self._fall_silent(now)
        without = frozenset((context.own_id,))
        self._unanswered = set(context.membership.sample_live(context.rng, LEAVE_FANOUT, without))
        self._answer_count, self._rounds, self._wanted = 0, 0, min(LEAVE_ANSWERS_MIN, len(self._unanswered))
        self._ends_at = now + LEAVE_LONGEST_S
        self.handle_timer(now)

    def handle_revoked(self, now: float, id: MemberId) -> None:
        """Stop all activity without announcing a leave: this node was revoked, and nobody listens to it any more."""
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
        for timer in (Timer.SYNC, Timer.RETRY):
            context.timers.disarm(timer)
        for member in list(context.membership):
            self._suspicion_table.clear(member.id)
        self._local.publish_leave(now)
        context.silent = True
        context.timers.disarm(Timer.GOSSIP)

    def cancel(self, now: float) -> None:
        """End a leave that is under way, as this node returns; LeaveEnded is emitted."""
        if self.under_way:
            self._end(now)

    def handle_timer(self, now: float) -> None:
        """Send the leave again to those who have not answered; end when enough have, or time is up."""
        context = self._context
        if self._ends_at is None:
            return
        if now >= self._ends_at or not self._unanswered or self._repeated_enough():
            self._end(now)
            return
        self._rounds += 1
        wait_s = context.settings.probe_timeout_s
        for id in sorted(self._unanswered):
            self._pinger.ask(now, id, wait_s, self._answered(id), claims=(Claim(self._local.record),))
        context.timers.arm(min(self._ends_at, now + wait_s), Timer.LEAVE)

    def _repeated_enough(self) -> bool:
        return self._answer_count >= self._wanted and self._rounds >= LEAVE_ROUNDS_MIN

    def _answered(self, id: MemberId) -> Answered:
        def done(now: float, answered: bool) -> None:
            if answered and id in self._unanswered:
                self._unanswered.discard(id)
                self._answer_count += 1
                if self.under_way and not self._unanswered:
                    self._end(now)

        return done

    def _end(self, now: float) -> None:
        self._ends_at = None
        self._context.timers.disarm(Timer.LEAVE)
        self.drop_others(now)
        self._context.emit(LeaveEnded())

    def drop_others(self, now: float) -> None:
        """Remove everybody else from the list, with what was logged, queued and measured of them."""
        context = self._context
        others = [member for member in context.membership if member.id != context.own_id]
        for member in others:  # all facts first: else each row's change sweeps a bucket of the view hash
            context.membership.facts.drop(member.id)
        for member in others:
            context.timers.disarm(Timer.REAP, member.id)
            self._gossip.queue.drop(member.id)
            context.membership.drop(member)
            context.publish(now, MemberEvent.REMOVED, member.id)
        if others:
            context.emit(OthersDropped())
