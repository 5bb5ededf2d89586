"""Decides which accusations and records of other members are merged at once, and which are dropped or deferred.

A valid signature shows who made a claim, but not that the claim deserves the work that it causes. A faulty member could
accuse every other member, or sign a thousand records per second, and each one would be logged and gossiped everywhere.

So each accuser and each author of records has a rate limit. Only claims that would change the member list count against
it. Otherwise anyone could use up a member's limit by replaying what that member has signed.

Two more kinds of accusation are held back. One is *excused*, and dropped, if its subject has announced a restart
(`detector.planned_restart`). A *late* one is deferred, so that its subject can refute it (`detector.late_accusations`).
"""

from shoal.protocol.budget import Budget
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.late_accusations import LateAccusations
from shoal.protocol.swim.detector.planned_restart import PlannedRestarts
from shoal.protocol.swim.members.merge import add_statement
from shoal.protocol.swim.updates.batch import Batch
from shoal.protocol.wire.statement import Accusation, Record

ACCUSATIONS_BURST = 32
"""Accusations accepted from one accuser in a burst; after that, one per probe interval. That is half a minute's worth
of failed probes, which may arrive together."""

RECORDS_BURST = 32
RECORDS_PERIOD = 0.25
"""Rate limit for new records of a known member: the burst, and then the probe intervals per record. It is twice what a
member needs under constant accusation. Each record costs a log line, an event and a broadcast."""


class ClaimFilter:
    """Applies the rate limits, and counts the claims that exceed them."""

    def __init__(self, context: Context, batch: Batch, restarts: PlannedRestarts, late: LateAccusations) -> None:
        self._context = context
        self._batch = batch
        self._restarts = restarts
        self._late = late
        self._accusations = Budget(context.settings.probe_interval_s, ACCUSATIONS_BURST)
        self._records = Budget(context.settings.probe_interval_s * RECORDS_PERIOD, RECORDS_BURST)

    def admit_record(self, now: float, record: Record) -> bool:
        """Return whether to merge a record. A later sync delivers one that is dropped."""
        member = self._context.membership.get(record.id)
        if member is None or record.incarnation <= member.record.incarnation or record.has_left:
            return True
        if self._records.take(now, record.id):
            return True
        self._context.counters.records_over_budget += 1
        return False

    def admit_accusation(self, now: float, accusation: Accusation, age_s: int) -> bool:
        """Return whether to merge an accusation now. Otherwise it is dropped, or deferred because it is late."""
        is_evicted = (accusation.subject, accusation.incarnation) in self._batch.evicted
        if is_evicted and self._is_excused(accusation):  # an eviction later in the message ends the stop grace period
            self._restarts.end(now, accusation.subject)
        if self._is_excused(accusation):
            return False

        is_late = self._late.is_late(now, accusation, age_s)
        defers = is_late and not is_evicted and accusation.subject not in self._batch.unannounced
        if accusation in self._late:  # already charged to its accuser
            return not defers
        if defers and self._late.is_full(accusation):
            return False
        if not self._charge_accuser(now, accusation):
            self._context.counters.accusations_over_budget += 1
            return False
        if defers:
            self._late.defer(now, accusation, age_s)
        return not defers

    def _is_excused(self, accusation: Accusation) -> bool:
        """Return whether an accusation is about the record with which a restarting member announced its stop."""
        membership = self._context.membership
        member = membership.get(accusation.subject) if accusation.subject in membership.restarting else None
        return member is not None and member.incarnation == accusation.incarnation

    def _charge_accuser(self, now: float, accusation: Accusation) -> bool:
        """Charge an accusation to its accuser if it changes the entry. Return False if that exceeds the limit."""
        member = self._context.membership.get(accusation.subject)
        if member is None or add_statement(member.entry, accusation) is member.entry:
            return True
        if member.id in self._batch.arrived:  # a joining node receives all accusations of a mass failure at once
            return True
        return self._accusations.take(now, accusation.accuser)
