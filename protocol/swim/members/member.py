"""One row of the list: what is signed about a member, and what this node alone makes of it."""

from dataclasses import dataclass, field, replace

from shoal.protocol.address import Address
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.evidence import EvidenceLog
from shoal.protocol.swim.members.merge import MemberState
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import AGE_S_MAX
from shoal.protocol.wire.message import Claim
from shoal.protocol.wire.statement import Record

NEVER = -1


@dataclass(slots=True)
class Member:
    """Mutable, and owned by Membership alone: others read it. A row of a shared view is shared: `copy` it to write.

    Times are seconds of the engine's clock; a learned age can put them before the engine's start.
    """

    entry: MemberState
    since: float
    """When the status last changed here."""
    gone_at: float
    """When the accusation, or the leave, first stood anywhere, as far as this node knows."""
    first_seen: float
    record_at: float = 0.0
    """When the record of its present incarnation came."""
    failed_incarnation: int = NEVER
    """The incarnation at which this node's own suspicion ran out."""
    listed_accused_incarnation: int = NEVER
    """The incarnation at which it came on the list, accused already: this node has not found it alive at that one."""
    claims_name: bool = True
    """Whether the index of names ranks it among the live: that of the list, kept by Membership."""
    mark: bytes = b""
    """The entry's mark in the view hash."""
    evidence: EvidenceLog = field(default_factory=EvidenceLog)

    def copy(self) -> "Member":
        """Return a copy that can be written, with a separate evidence log; nothing was logged in this row yet."""
        return replace(self, evidence=EvidenceLog())

    @property
    def record(self) -> Record:
        """The subject's own record."""
        return self.entry.record

    @property
    def id(self) -> MemberId:
        """The subject."""
        return self.entry.record.id

    @property
    def address(self) -> Address:
        """Where the subject listens, by its record."""
        return self.entry.record.address

    @property
    def status(self) -> Status:
        """Derive the status; never merged, never sent."""
        record = self.entry.record
        if record.has_left:
            return Status.LEFT
        if self.failed_incarnation == record.incarnation:
            return Status.LEFT if self.entry.eviction else Status.FAILED
        return Status.SUSPECT if self.entry.accusations else Status.ALIVE

    @property
    def listed_accused(self) -> bool:
        """Whether the member came on the list as a suspect, and this node's own check has not ended."""
        return self.listed_accused_incarnation == self.record.incarnation and self.status is Status.SUSPECT

    @property
    def serf_status(self) -> Status:
        """Return the status as Serf, Nomad and Consul list it: alive, failed or left.

        A suspect is alive there. One that was accused before this node met it is listed as its accusers have it, as
        long as this node knows no better: a newcomer would else publish each member that failed lately as one that
        joined.
        """
        status = self.status
        if status is not Status.SUSPECT:
            return status
        if not self.listed_accused:
            return Status.ALIVE
        return Status.LEFT if self.entry.eviction else Status.FAILED

    @property
    def is_live(self) -> bool:
        """Whether the member counts: alive or suspect."""
        return self.status in (Status.ALIVE, Status.SUSPECT)

    def accusations_against(self, now: float) -> tuple[Claim, ...]:
        """Return the claims against the member, with their age: what it must refute."""
        age_s = self.age_s(now)
        claims = [Claim(accusation, age_s) for accusation in self.entry.accusations]
        if self.entry.eviction:
            claims.append(Claim(self.entry.eviction, age_s))
        return tuple(claims)

    charges = accusations_against
    """Deprecated name."""

    def claims(self, now: float) -> tuple[Claim, ...]:
        """Return all that is signed about the member, as a sync sends it."""
        age_s = self.age_s(now) if self.record.has_left else 0
        return (Claim(self.record, age_s), *self.accusations_against(now))

    def age_s(self, now: float) -> int:
        """Return how long the member has been accused or gone, whole seconds."""
        return bounded_age_s(now - self.gone_at)


def bounded_age_s(age_s: float) -> int:
    """Return an age in whole seconds that every decoder accepts, however old a sender claims it is."""
    return min(max(0, int(age_s)), AGE_S_MAX)
