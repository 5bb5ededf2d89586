"""This node's own row: its record, its incarnation, and how it refutes accusations.

An incarnation is max(reserve on disk, unix time in ms at start), +1 for each refutation or change. The reserve on disk
lies RESERVE_STEP ahead and is moved when half of it is used, so that a refutation never waits for the disk, and a
restart never reuses an incarnation, whatever the clock shows.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from hashlib import blake2b

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.swim.context import Context, Sign
from shoal.protocol.swim.effects import Cloned, DuplicateFound, PersistReserve, Refuted, Send, StartRaised
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.members.membership import MergeOutcome
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.version import PROTOCOL, ProtocolRange
from shoal.protocol.wire.field import INCARNATION_MAX, pack
from shoal.protocol.wire.key_change import KeyStep, encode_key_change
from shoal.protocol.wire.message import Claim, Forgotten, Packet, Ping
from shoal.protocol.wire.statement import (
    OTHER_STATEMENTS,
    RECORD_SIZE_MAX,
    SIGNATURE_SIZE,
    VERSION_MAX,
    Accusation,
    Process,
    Record,
    check_display_name,
    check_name,
    check_tags,
    decode_statement,
    encode_record,
    encode_revocation,
)

RESERVE_STEP = 1_000_000
"""Incarnations reserved on disk at once: a refutation a second for eleven days."""
REFUTATIONS_BURST = 8
"""Refutations at once, when several accusations come one after the other; each is gossiped by the whole cluster."""
REFUTATION_PAUSE = 0.5
"""Probe intervals between two refutations after the burst: one who accuses each new incarnation at once
(15,006 refutations in ten minutes, unbounded) costs no more, and the shortest suspicion is far longer."""
DOUBT_PAUSE = 10
DOUBTS_BURST = 3
"""Accusations that feed a member's own awareness: three, then one in ten probe intervals, from all accusers together.
An insider that accuses without end, under as many names as it likes, would else keep a healthy member's awareness at
its worst, and have it find a crash after half a minute."""
RECORD_GROWTH_MAX = 27
"""Bytes that the incarnation, its rise since the start and a twin's start take in a record at most, 9 each. Room is
kept for them, so that every refutation fits."""
PROOF_PAUSE = 10
"""Probe intervals between two records that prove on request that this node lives: honest members ask after thirty."""
DUPLICATES_BURST = 4
"""Twins reported by others that are answered with a new record at once, before one per probe interval: reports prove
nothing."""
PROOFS_WANTED = 16
"""Of these so many are pinged with it: who answers has its address proven, and asks this node for its proof. Gossip
goes to proven addresses alone, and probes find those one by one."""
ANNOUNCE_FANOUT = 64
"""Members that are sent a newcomer's record directly, by as many datagrams at once: in a cluster of that size all know
it within milliseconds. Gossip alone took three rounds, 0.2 s each, and each newcomer's record waited its turn behind
those of all who started with it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Profile:
    """What a node publishes about itself."""

    id: MemberId
    public_key: bytes
    name: str
    address: Address
    start: int
    """64 random bits, new at each start of the process."""
    version: str
    protocol_range: ProtocolRange = PROTOCOL
    license_id: str = ""
    display_name: str = ""
    tags: dict[str, str] = field(default_factory=dict)
    later_fields: tuple[object, ...] = ()
    """Fields at the end of the record that a later version would add: upgrades are tried with them."""


def first_incarnation(reserve: int, unix_ms: int) -> int:
    """Return the incarnation a start begins with; persist `+ RESERVE_STEP` before anything is sent."""
    return min(max(reserve, unix_ms, 1), INCARNATION_MAX - RESERVE_STEP)


class OwnRecord:
    """Signs this node's records and puts them on the list; nobody else writes that row."""

    def __init__(self, context: Context, gossip: Gossiper, profile: Profile, incarnation: int, sign: Sign) -> None:
        """Begin at an incarnation whose reserve is on disk already.

        Raises:
            InvalidRequest: a name, tag or display name out of bounds, or a record over 640 bytes.
        """
        self._context = context
        self._gossip = gossip
        self._sign = sign
        self.profile = profile
        self.incarnation = incarnation
        self.has_left = False
        self._reserve = incarnation + RESERVE_STEP
        self._begun = incarnation
        self._twin = 0
        """The start of the last other process of this identity; that process reads here that it has to end."""
        self._twins = Budget(context.settings.probe_interval_s, DUPLICATES_BURST)
        self._proofs = Budget(PROOF_PAUSE * context.settings.probe_interval_s, 1)
        self._refutation_pause_s = context.settings.probe_interval_s * REFUTATION_PAUSE
        self._refutations = Budget(self._refutation_pause_s, REFUTATIONS_BURST)
        self._doubts = Budget(DOUBT_PAUSE * context.settings.probe_interval_s, DOUBTS_BURST)
        self._accused_incarnation = -1
        self.record = self._compose(profile, incarnation, has_left=False)
        counted = context.shared_view.rows.get(profile.id)
        if counted is not None and counted.record.raw == self.record.raw:
            self.record = counted.record  # held once for all

    @property
    def process(self) -> Process:
        """This run of the node."""
        return Process(self._begun, self.profile.start)

    # --- publishing -----------------------------------------------------------------------------

    def enter(self, now: float) -> None:
        """Put the record on the list, and queue it, unless the list began with it: then the others have it too."""
        claim = Claim(self.record)
        if self._context.membership.apply(now, claim).outcome is not MergeOutcome.KNOWN:
            self._gossip.broadcast(now, claim)

    def check(self, profile: Profile) -> None:
        """Check whether this node could publish a new record; changes nothing.

        Raises:
            InvalidRequest: as `update`.
        """
        self._compose(profile, self.incarnation + 1, has_left=self.has_left)

    def update(self, now: float, profile: Profile) -> None:
        """Publish a new record of this node, at the next incarnation.

        Raises:
            InvalidRequest: as `__init__`; nothing changed.
        """
        self._publish(now, profile, self.incarnation + 1, has_left=self.has_left)

    def publish_leave(self, now: float) -> None:
        """Declare that this node leaves; it will not refute that."""
        self._publish(now, self.profile, self.incarnation + 1, has_left=True)

    def publish_return(self, now: float) -> None:
        """Publish that this node is alive again, above its leave."""
        self._publish(now, self.profile, self.incarnation + 1, has_left=False)

    def announce(self, now: float) -> None:
        """Send this node's record to others directly, as it has joined; gossip brings it to the rest."""
        context, claims, pings_left = self._context, (Claim(self.record),), PROOFS_WANTED
        for id in context.membership.sample_live(context.rng, ANNOUNCE_FANOUT, frozenset((context.own_id,))):
            address = context.address(id)
            if address is None or self._gossip.proofs.is_proven(id, address):
                self._gossip.send(now, id, (), claims, piggyback=False)
            elif pings_left:
                pings_left -= 1
                self._gossip.send(now, id, (Ping(context.number()),), claims, piggyback=False)
            else:
                context.emit(Send(id, address, Packet((), claims)))

    def _publish(self, now: float, profile: Profile, incarnation: int, *, has_left: bool) -> None:
        if incarnation > INCARNATION_MAX:
            raise InvalidRequest("this identity has used up its incarnations: start with a new data directory")
        record = self._compose(profile, incarnation, has_left=has_left)
        self.profile, self.incarnation, self.has_left, self.record = profile, incarnation, has_left, record
        if incarnation + RESERVE_STEP // 2 > self._reserve:
            self._reserve = incarnation + RESERVE_STEP
            self._context.persist_first(PersistReserve(self._reserve))
        self.enter(now)

    def _compose(self, profile: Profile, incarnation: int, *, has_left: bool) -> Record:
        try:
            check_name(profile.name)
            check_tags(tuple(sorted(profile.tags.items())))
            check_display_name(profile.display_name)
            body = encode_record(
                id=profile.id,
                public_key=profile.public_key,
                name=profile.name,
                address=profile.address,
                incarnation=incarnation,
                has_left=has_left,
                process=Process(self._begun, profile.start),
                twin=self._twin,
                protocol_range=profile.protocol_range,
                version=profile.version,
                license_id=profile.license_id,
                display_name=profile.display_name,
                tags=profile.tags,
                later_fields=profile.later_fields,
            )
            grown = sum(len(pack(number)) for number in (incarnation, incarnation - self._begun, self._twin))
            size = SIGNATURE_SIZE + len(body) - grown + RECORD_GROWTH_MAX
            if size > RECORD_SIZE_MAX:
                raise InvalidRequest(
                    f"name, tags and display name make a record of {size} bytes, at most {RECORD_SIZE_MAX}: "
                    "shorten the tags"
                )
            record = decode_statement(self._sign(body) + body)
        except MalformedMessage as error:
            raise InvalidRequest(str(error)) from None
        if not isinstance(record, Record):
            raise InvalidRequest("not a record")
        return record

    def sign_revocation(self, subject: MemberId, version: int, *, revoked: bool) -> bytes:
        """Return this node's signed revocation of an id, or its reinstatement; nothing changes yet.

        Raises:
            InvalidRequest: the id is this node's own, or the version is beyond the largest.
        """
        if subject == self.profile.id:
            raise InvalidRequest("a node cannot revoke itself: it leaves")
        if version > VERSION_MAX:
            raise InvalidRequest("what is held about this id carries a time that nothing can follow")
        body = encode_revocation(self.profile.id, self.profile.public_key, subject, version, revoked)
        return self._sign(body) + body

    def sign_key_change(
        self, step: KeyStep, version: int, key: bytes, *, rotates: bool, shut_out: Iterable[bytes] = ()
    ) -> bytes:
        """Return this node's signed change of the cluster's keys; `key` is the key itself for ADD, and else its id."""
        profile = self.profile
        body = encode_key_change(profile.id, profile.public_key, step, version, key, rotates=rotates, shut_out=shut_out)
        return self._sign(body) + body

    # --- answering ------------------------------------------------------------------------------

    def answer_claim(self, now: float, claim: Claim) -> bool:
        """Answer a claim about this node; return whether it was refuted at once.

        Accusations at another incarnation than ours are ignored: below, they are refuted; above, nobody signed such a
        record.
        """
        statement = claim.statement
        if isinstance(statement, Record):
            return self._answer_record(now, statement)
        if isinstance(statement, OTHER_STATEMENTS):  # no accusation
            return False
        if statement.incarnation != self.incarnation or self.has_left or not self._refute(now):
            return False
        if isinstance(statement, Accusation) and self._doubts.take(now):
            self._context.awareness.apply_delta(1)  # somebody waited for us in vain; an eviction does not show that
        return True

    def answer_forgotten(self, now: float, notice: Forgotten) -> bool:
        """Rise above an incarnation at which somebody reaped or pruned this node."""
        if notice.incarnation != self.incarnation or self.has_left:
            return False
        return self._refute(now)

    def answer_record_req(self, now: float, incarnation: int) -> None:
        """Rise above an incarnation at which a member cannot reach this node, and does not believe its relays."""
        if incarnation == self.incarnation and not self.has_left and self._proofs.take(now):
            self._publish(now, self.profile, self.incarnation + 1, has_left=False)

    def _answer_record(self, now: float, record: Record) -> bool:
        """Rise above another record of this id, or end where a process that goes before this one signed it.

        A disk restored from a backup, or lost while the clock was behind, leaves records of earlier lives with others,
        who may send them one after the other. None of them holds the start of this one, which is drawn at random each
        time.
        """
        if record.raw == self.record.raw:
            return False
        is_twin = record.twin == self.profile.start != record.start
        if is_twin and record.process > self.process:
            self._context.emit(Cloned(record.address))
            return False
        if record.incarnation < self.incarnation:
            return False
        if record.incarnation > INCARNATION_MAX - RESERVE_STEP:  # no start of ours begins there; no room above
            self._context.emit(Cloned(record.address))
            return False
        profile = self.profile
        if record.start != profile.start:
            self._twin = record.start
        else:  # the machine was set back to a snapshot, or cloned while this process ran: be another one
            digest = blake2b(self.record.raw + record.raw, digest_size=8).digest()  # its clone makes another of them
            profile = replace(profile, start=int.from_bytes(digest, "big"))
        self._context.emit(StartRaised(record.incarnation + 1))
        self._publish(now, profile, record.incarnation + 1, has_left=self.has_left)
        if is_twin:
            self._context.emit(DuplicateFound(record.address))
        return True

    def answer_twin(self, now: float, twin: Process, address: Address) -> bool:
        """Handle that another process wants this node's id; False if it is this very process, or this node has left.

        One that is older reads in this node's next record that it has to end.
        """
        if twin.start == self.profile.start or self.has_left:
            return False
        if twin.start != self._twin and self._twins.take(now):
            self._context.emit(DuplicateFound(address))
            if twin < self.process:
                self._twin = twin.start
                self._publish(now, self.profile, self.incarnation + 1, has_left=False)
        return True

    def handle_timer(self, now: float) -> None:
        """Refute what came too soon after other accusations, unless this node has risen above it since."""
        if self._accused_incarnation == self.incarnation and not self.has_left:
            self._refute(now)

    def _refute(self, now: float) -> bool:
        """Rise by one, now or, if that was done too often of late, after a pause."""
        context = self._context
        if not self._refutations.take(now, None):
            self._accused_incarnation = self.incarnation
            if context.timers.deadline(Timer.REFUTATION) is None:
                context.timers.arm(now + self._refutation_pause_s, Timer.REFUTATION)
            return False
        context.counters.refutations += 1
        context.emit(Refuted())
        self._publish(now, self.profile, self.incarnation + 1, has_left=False)
        return True

    def renamed(self, display_name: str) -> Profile:
        """Return the profile with another display name."""
        return replace(self.profile, display_name=display_name)

    def retagged(self, set_: dict[str, str], delete: tuple[str, ...]) -> Profile:
        """Return the profile with tags set and deleted."""
        tags = {key: value for key, value in self.profile.tags.items() if key not in delete}
        return replace(self.profile, tags=tags | set_)
