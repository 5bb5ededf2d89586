"""Late accusations: a member gets a chance to refute an outdated accusation before it becomes a suspect.

When a partition heals, each side receives the other side's accusations of members that it could reach all along.
Merging them would make every node suspect its whole side. An accusation of an alive member is therefore deferred if it
is older than gossip can explain, or if its accuser has failed. The subject is pinged with it, and the refutation in the
ack makes it obsolete.

The accusation is merged after a short wait, whatever the subject does, so views still converge. Fresh accusations and
this node's own probes are never delayed. This is part of `Settings.corroborate`.
"""

from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.merge import ACCUSATIONS_MAX
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Forgotten
from shoal.protocol.wire.statement import Accusation

LATE_INTERVALS = 3
"""The age, in probe intervals, by which gossip would have delivered an accusation."""
WAIT_SHARE = 0.5
WAIT_INTERVALS_MIN, WAIT_INTERVALS_MAX = 1, 4
"""The wait is this fraction of the accusation's age, clamped to this range of probe intervals. Acks can be slow while a
whole cluster refutes at once."""
SUBJECTS_MAX = 16_384
"""Members with deferred accusations: the capacity of the member list."""
CHECKS_MAX = 128
"""Concurrent pings, a quarter of `PINGS_MAX`. The refutations of further subjects arrive by gossip or sync."""


class LateAccusations:
    """The deferred accusations, by subject."""

    def __init__(self, context: Context, gossip: Gossiper, pinger: Pinger) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._deferred: dict[MemberId, dict[Accusation, int]] = {}
        """Each accusation with the age at which it arrived."""
        self._check_count = 0

    def __contains__(self, accusation: Accusation) -> bool:
        return accusation in self._deferred.get(accusation.subject, ())

    def is_late(self, now: float, accusation: Accusation, age_s: int) -> bool:
        """Return whether an accusation is outdated, and would make a suspect of a member that is known to be alive."""
        settings, membership = self._context.settings, self._context.membership
        member = membership.get(accusation.subject)
        if member is None or not settings.corroborate or not self._is_unrefuted(accusation):
            return False
        if member.record.stop_grace_s or member.entry.eviction or now - member.first_seen < settings.probe_interval_s:
            return False
        if accusation.accuser == member.id or age_s >= settings.reap_after_s:  # the merge ignores it
            return False
        accuser = membership.get(accusation.accuser)
        has_failed = accuser is not None and accuser.status is Status.FAILED
        return has_failed or age_s >= LATE_INTERVALS * settings.probe_interval_s

    def _is_unrefuted(self, accusation: Accusation) -> bool:
        member = self._context.membership.get(accusation.subject)
        return member is not None and member.status is Status.ALIVE and member.incarnation == accusation.incarnation

    def is_full(self, accusation: Accusation) -> bool:
        """Return whether there is no capacity for an accusation. A later sync delivers it again if it matters."""
        count = sum(one.incarnation == accusation.incarnation for one in self._deferred.get(accusation.subject, ()))
        return len(self._deferred) >= SUBJECTS_MAX or count >= ACCUSATIONS_MAX

    def defer(self, now: float, accusation: Accusation, age_s: int) -> None:
        """Store an accusation. The first one for an incarnation starts the wait and pings the subject."""
        context, id = self._context, accusation.subject
        deferred = self._deferred.get(id)
        if deferred is not None and next(iter(deferred)).incarnation == accusation.incarnation:
            deferred[accusation] = age_s
            return
        self._deferred[id] = {accusation: age_s}
        interval_s = context.settings.probe_interval_s
        wait_s = min(max(WAIT_SHARE * age_s, WAIT_INTERVALS_MIN * interval_s), WAIT_INTERVALS_MAX * interval_s)
        context.timers.arm(now + wait_s, Timer.LATE_ACCUSATION, id)
        self._check(now, accusation, age_s, wait_s)

    def _check(self, now: float, accusation: Accusation, age_s: int, wait_s: float) -> None:
        id = accusation.subject

        def done(at: float, answered: bool) -> None:
            self._check_count -= 1
            if answered and self._is_unrefuted(accusation):  # the ping was bare, or the accuser is unknown there
                self._gossip.send(at, id, (Forgotten(id, accusation.incarnation),), piggyback=False)

        if self._check_count < CHECKS_MAX:
            self._check_count += 1
            self._pinger.ask(now, id, wait_s, done, claims=(Claim(accusation, age_s),), is_brief=True)

    def pop(self, id: MemberId) -> list[Claim]:
        """Remove and return the deferred accusations of a member."""
        return [Claim(accusation, age_s) for accusation, age_s in self._deferred.pop(id, {}).items()]
