"""What the components of one engine share: the member list, the timers, and the effects that are due."""

from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from shoal.protocol.address import Address
from shoal.protocol.distribution import Distribution
from shoal.protocol.status import Status
from shoal.protocol.swim.detector.awareness import Awareness
from shoal.protocol.swim.detector.evidence import Evidence
from shoal.protocol.swim.detector.peer_times import TimesTable
from shoal.protocol.swim.effects import (
    Change,
    Changed,
    ChangeKind,
    Effect,
    PersistPresence,
    PersistReserve,
    Traced,
)
from shoal.protocol.swim.member_events import Publish
from shoal.protocol.swim.members.address_book import AddressBook
from shoal.protocol.swim.members.long_lived_peers import LongLivedPeers
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.members.membership import Membership
from shoal.protocol.swim.members.shared_view import EMPTY_VIEW, SharedView
from shoal.protocol.swim.settings import Settings
from shoal.protocol.swim.timers import TimerQueue
from shoal.protocol.ulid import MemberId

Sign = Callable[[bytes], bytes]
"""Signs kind and body of a statement, adding domain and cluster: 64 bytes."""

ROUND_TRIP_BUCKETS_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0)
SYNC_BUCKETS_S = (0.01, 0.05, 0.1, 0.5, 1.0, 5.0, 30.0)


@dataclass(slots=True)
class Counters:
    """What happened since the start; only ever grows. Shown as metrics."""

    probes: int = 0
    probe_failures: int = 0
    suspicions: int = 0
    refutations: int = 0
    failures: int = 0
    syncs: int = 0
    stalls: int = 0
    gossip_rounds: int = 0
    relayed_pings: int = 0
    corrections: int = 0
    claims_refused: int = 0
    accusations_over_budget: int = 0
    records_over_budget: int = 0
    retries: int = 0
    datagrams_blocked: int = 0
    """Checks that found a member which answers on streams alone."""
    unknown_messages: Counter[int] = field(default_factory=Counter)
    """By kind: those of later versions; at most 256 kinds."""
    answered_by_relay: int = 0
    """Probes whose first answer came through another member."""
    answered_by_stream: int = 0
    """Probes whose first answer came on a stream."""
    round_trips: Distribution = field(default_factory=lambda: Distribution(ROUND_TRIP_BUCKETS_S))
    """Of the probes that their member answered in time, in seconds."""
    sync_times: Distribution = field(default_factory=lambda: Distribution(SYNC_BUCKETS_S))
    """Of the syncs that this node began and finished, in seconds."""


class Context:
    """Owned by one Engine. Components know it and those below them; they publish events to all others."""

    def __init__(
        self, own_id: MemberId, settings: Settings, rng: Random, publish: Publish, shared_view: SharedView = EMPTY_VIEW
    ) -> None:
        self.own_id = own_id
        self.settings = settings
        self.rng = rng
        self.publish = publish
        """Runs the reactions to a member event, before it returns."""
        self.shared_view = shared_view
        self.membership = Membership(own_id, settings, shared_view)
        self.book = AddressBook(shared_view.contacts, self.membership.is_live)
        self.membership.admission.was_met = lambda id: self.book.get(id) is not None
        self.long_lived_peers = LongLivedPeers(self.membership, self.book, rng, self.member_s)
        self.times = TimesTable()
        self.timers = TimerQueue()
        self.awareness = Awareness(settings.awareness_max, enabled=settings.lha_probe)
        self.counters = Counters()
        self.traces = False
        """Whether routine steps are emitted as `Traced`: while the shell logs them."""
        self.reports_syncs = False
        """Whether `Synced` is emitted: while the shell waits for its first sync."""
        self.awaited: set[MemberId] = set()
        """Members of an earlier run whose facts the shell waits for. While there are any, syncs start at once."""
        self.silent = False
        """True once this node has left: it neither probes nor gossips."""
        self.stalled_at = float("-inf")
        self.stall_s = 0.0
        """When this process was last stalled, and for how long."""
        self.late_s = 0.0
        """By how much this process's timers are late, smoothed: how long what comes waits for it, too."""
        self.answered_at = float("-inf")
        """When any member last answered this node."""
        self._last_stream = 0
        self._outbox: list[Effect] = []

    def agreeing_count(self) -> int:
        """Return how many live members hold this node's view, itself included, as far as their answers show."""
        others = (self.times.find(id) for id in self.membership.live_ids())
        return self.membership.live_count - sum(times is not None and times.differs for times in others)

    def disagreeing_since(self, at: float) -> list[MemberId]:
        """Return the live members that have not shown our own view hash since a time: they may lack what came then."""
        find, own_id = self.times.find, self.own_id
        others = [(id, find(id)) for id in self.membership.live_ids() if id != own_id]
        return [id for id, times in others if times is None or times.agreed_at < at]

    # --- effects --------------------------------------------------------------------------------

    def emit(self, effect: Effect) -> None:
        """Put an effect behind those already due."""
        self._outbox.append(effect)

    def persist_first(self, effect: PersistReserve | PersistPresence) -> None:
        """Put what must be on disk before anything that is sent in the same step.

        A datagram that introduces this node carries its newest record, also where it was due before the change.
        """
        kinds = (PersistReserve, PersistPresence)
        place = next((at for at, due in enumerate(self._outbox) if not isinstance(due, kinds)), len(self._outbox))
        self._outbox.insert(place, effect)

    def trace(self, step: str, about: MemberId | None = None, **fields: object) -> None:
        """Emit a routine step, if anybody wants to read it."""
        if self.traces:
            self._outbox.append(Traced(step, about, tuple(fields.items())))

    def drain(self) -> list[Effect]:
        """Hand over all effects, in order."""
        effects, self._outbox = self._outbox, []
        return effects

    def number(self) -> int:
        """Draw the random number that matches an answer to its question."""
        return self.rng.getrandbits(32)

    def new_stream(self) -> int:
        """Draw the next stream's number."""
        self._last_stream += 1
        return self._last_stream

    # --- peers ----------------------------------------------------------------------------------

    def public_key(self, id: MemberId) -> bytes | None:
        """Return the key of a peer on the list or in the address book."""
        member = self.membership.get(id)
        if member is not None:
            return member.record.public_key
        contact = self.book.get(id)
        return contact.public_key if contact else None

    def member_s(self, now: float, id: MemberId) -> float | None:
        """Return for how many seconds an id has been on this node's list; None if it never was."""
        member, contact = self.membership.get(id), self.book.get(id)
        known_s = None if contact is None else contact.member_s
        return known_s if member is None else max(known_s or 0.0, now - member.first_seen)

    def address(self, id: MemberId) -> Address | None:
        """Find where a peer listens."""
        member = self.membership.get(id)
        if member is not None:
            return member.entry.record.address
        contact = self.book.get(id)
        return contact.address if contact else None

    # --- evidence and changes -------------------------------------------------------------------

    def record_evidence(self, now: float, member: Member, event: str, **details: object) -> Evidence:
        """Write a piece of evidence into a member's log."""
        member = self.membership.writable(member.id)
        times = self.times.find(member.id)
        stalled = now - self.stalled_at <= self.settings.probe_interval_s
        evidence = Evidence(
            now,
            event,
            member.record.incarnation,
            member.status,
            None if times is None else times.rtt_s,
            awareness=self.awareness.score,
            stall_s=self.stall_s if stalled else 0.0,
            **details,  # type: ignore[arg-type]  # the fields of Evidence, by name
        )
        member.evidence.add(evidence)
        return evidence

    def change(
        self, now: float, kind: ChangeKind, member: Member, *, status: Status | None = None, **details: object
    ) -> None:
        """Log a change as evidence and publish it; `status` where it is not the member's own."""
        evidence = self.record_evidence(now, member, kind.value, **details)
        self.emit(
            Changed(
                Change(
                    kind,
                    member.id,
                    self.membership.shown_name(member),
                    member.address,
                    member.record.incarnation,
                    status or member.status,
                    now,
                    evidence,
                )
            )
        )
