"""Failure detector metrics derived from member events: how long suspicions and outages last."""

from shoal.protocol.distribution import Distribution
from shoal.protocol.swim.effects import Change, ChangeKind
from shoal.protocol.ulid import MemberId

SUSPICION_BUCKETS_S = (0.5, 1.0, 2.5, 5.0, 10.0, 25.0, 50.0, 100.0)
OUTAGE_BUCKETS_S = (1.0, 5.0, 15.0, 60.0, 300.0, 1_800.0, 7_200.0, 86_400.0)


class MemberTimes:
    """Histograms of the time between a member's status changes."""

    def __init__(self) -> None:
        self.suspicions = Distribution(SUSPICION_BUCKETS_S)
        """Seconds from suspect to failed."""
        self.outages = Distribution(OUTAGE_BUCKETS_S)
        """Seconds from failed to alive."""
        self.refuted_count = 0
        """False suspicions. A suspect that comes back as a new process was really down, and does not count."""
        self._suspected: dict[MemberId, float] = {}
        self._failed: dict[MemberId, float] = {}

    def record(self, change: Change) -> None:
        """Record a change of a member's status."""
        id = change.id
        at = change.at
        suspected = self._suspected.pop(id, None)
        failed = self._failed.pop(id, None)
        if change.kind is ChangeKind.SUSPECT:
            self._suspected[id] = at
        elif change.kind is ChangeKind.FAILED:
            self._failed[id] = at
            if suspected is not None:
                self.suspicions.add(at - suspected)
        elif change.kind not in (ChangeKind.LEAVE, ChangeKind.REAP):
            self.refuted_count += suspected is not None and change.kind is not ChangeKind.RESTART
            if failed is not None:
                self.outages.add(at - failed)
