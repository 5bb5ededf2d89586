"""A peer that shakes hands: may it come in? The handshake asks here, once it knows who it is."""

from collections.abc import Sequence
from dataclasses import dataclass

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.purpose import Purpose
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.detector.ping import Pinger, ignore_answer
from shoal.protocol.swim.detector.suspicion_table import SuspicionTable
from shoal.protocol.swim.duplicate_identity import ASKS, DuplicateCheck, Holder
from shoal.protocol.swim.effects import StreamVerdict
from shoal.protocol.swim.gossip.gossiper import Gossiper
from shoal.protocol.swim.keys.sharing import KeySharing
from shoal.protocol.swim.members.member import Member
from shoal.protocol.swim.updates import UpdateHandler
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Ack, Claim, Message
from shoal.protocol.wire.statement import Process, Record

INTRODUCTIONS_BURST = 2
"""Introductions of one id for which its holder is asked at once, before one per probe interval: a recorded one can be
sent again without end."""


@dataclass(frozen=True, slots=True)
class Candidate:
    """What a peer proved and claimed in its hello."""

    id: MemberId
    public_key: bytes
    name: str
    license_id: str
    address: Address
    purpose: Purpose
    process: Process


class JoinCheck:
    """Judges candidates by license, limit, id and name, in this order; revocation comes before them."""

    def __init__(
        self,
        context: Context,
        gossip: Gossiper,
        pinger: Pinger,
        suspicion_table: SuspicionTable,
        twins: DuplicateCheck,
        updates: UpdateHandler,
        keys: KeySharing,
    ) -> None:
        self._context = context
        self._gossip = gossip
        self._pinger = pinger
        self._suspicion_table = suspicion_table
        self._twins = twins
        self._updates = updates
        self._keys = keys
        self._introductions = Budget(context.settings.probe_interval_s, INTRODUCTIONS_BURST)
        self._silent: dict[MemberId, int] = {}
        """Ids whose process did not answer, with the start of the newcomer that is asked now; its pings end each."""

    def check(self, now: float, stream: int, candidate: Candidate, *, dialled: bool) -> None:
        """Emit a StreamVerdict, at once or when the holder of a used id or name has had time to answer.

        Who wants to come in does not refuse for a name: it is who dialled to join, or who was invited.
        """
        context = self._context
        lets_in = candidate.purpose is (Purpose.INVITE if dialled else Purpose.JOIN)
        refusal = context.membership.check_peer(now, candidate.id, candidate.license_id, lets_in=lets_in)
        if refusal is Refusal.NODE_LIMIT and candidate.purpose is Purpose.INVITE and context.silent:
            refusal = None  # this node left: it has no seats to give, and its list may be old
        if context.silent and candidate.purpose is Purpose.JOIN and not dialled and refusal is not Refusal.REVOKED:
            refusal = Refusal.LEFT
        is_new = lets_in and context.membership.get(candidate.id) is None and context.book.get(candidate.id) is None
        if refusal is None and is_new and self._keys.is_closed(now):
            refusal = Refusal.BUSY
        if refusal is not None:
            context.emit(StreamVerdict(stream, refusal))
            held = context.membership.revocations.get(candidate.id)
            if (
                refusal is Refusal.REVOKED and held is not None and candidate.id != context.own_id
            ):  # it may have been down when the revocation was sent
                self._gossip.send_to_former(candidate.id, candidate.public_key, candidate.address, Claim(held))
            return
        if candidate.purpose in (Purpose.JOIN, Purpose.INVITE):
            context.membership.admission.promise(now, candidate.id)
        if self._twins.is_contested(candidate.id, candidate.process, candidate.address):
            self._ask_twin(now, stream, candidate, lets_in=lets_in)
        else:
            self._check_name(now, stream, candidate, lets_in=lets_in)

    def _ask_twin(self, now: float, stream: int, candidate: Candidate, *, lets_in: bool) -> None:
        """Refuse a process whose id is that of another one that runs; the older of two is let in, and then ends."""
        context = self._context

        def done(at: float, holder: Holder) -> None:
            held = context.membership.get(candidate.id)
            if holder is Holder.RUNS and held is not None and held.record.process < candidate.process:
                context.emit(StreamVerdict(stream, Refusal.ID_IN_USE))
            else:
                self._check_name(at, stream, candidate, lets_in=lets_in)

        if self._twins.is_busy:
            context.emit(StreamVerdict(stream, Refusal.BUSY))
        else:
            self._twins.ask(now, candidate.id, candidate.process, candidate.address, done)

    def hold_back(self, now: float, introduction: Record, messages: Sequence[Message]) -> None:
        """Merge the record of a process that introduced itself only if the one that has its id does not answer.

        After silence the newcomer has to answer itself: a node that is cut off hears neither.
        """
        id, start = introduction.id, introduction.process.start

        def done(at: float, holder: Holder) -> None:
            if holder is Holder.GONE:
                self._let_in(at, introduction)
            elif holder is Holder.SILENT:
                self._silent[id] = start
                self._ask_newcomer(at, introduction, ASKS)

        if self._silent.get(id) == start:
            for message in messages:  # its answer brings its record again; a recorded introduction brings no answer
                if isinstance(message, Ack):
                    self._pinger.handle_ack(now, id, message.number)
        elif not self._twins.is_busy and self._introductions.take(now, id):
            self._twins.ask(now, id, introduction.process, introduction.address, done)

    def _ask_newcomer(self, now: float, introduction: Record, asks_left: int) -> None:
        """Ping the address that a newcomer names, up to so many times, and let it in once it answers."""
        id, start = introduction.id, introduction.process.start

        def heard(at: float, answered: bool) -> None:
            if self._silent.get(id) != start:
                return
            if not answered and asks_left > 1:
                self._ask_newcomer(at, introduction, asks_left - 1)
                return
            del self._silent[id]
            if answered:
                self._let_in(at, introduction)

        self._pinger.ask(now, id, self._context.settings.probe_timeout_s, heard, at=introduction.address)

    def _let_in(self, now: float, introduction: Record) -> None:
        self._updates.accept(now, introduction.id, Claim(introduction))
        self._updates.pop_replies()
        wait_s = self._context.settings.probe_timeout_s
        self._pinger.ask(now, introduction.id, wait_s, ignore_answer, introduce=True)  # it waits for an answer

    def _check_name(self, now: float, stream: int, candidate: Candidate, *, lets_in: bool) -> None:
        context = self._context
        holder = context.membership.name_holder(candidate.name) if lets_in else None
        if holder is None or holder.id == candidate.id:
            context.emit(StreamVerdict(stream, None))
        elif holder.id == context.own_id:
            context.emit(StreamVerdict(stream, Refusal.NAME_IN_USE))
        elif self._pinger.is_busy:  # who was not asked has not been silent
            context.emit(StreamVerdict(stream, Refusal.BUSY))
        else:
            self._ask_holder(now, stream, holder, candidate)

    def _ask_holder(self, now: float, stream: int, holder: Member, candidate: Candidate) -> None:
        """Ask the holder first, even where the newcomer claims to listen at its address.

        Only the holder itself can open the ping; where a newcomer took its place nobody does.
        """
        context = self._context
        why = "did not answer when a newcomer of the same name asked to join"
        if holder.address == candidate.address:
            why = "its address was taken over by a newcomer of the same name"

        def done(at: float, answered: bool) -> None:
            if answered:
                context.emit(StreamVerdict(stream, Refusal.NAME_IN_USE))
                return
            if context.silent:  # it left while the holder was asked: a node that has left accuses nobody
                context.emit(StreamVerdict(stream, Refusal.LEFT))
                return
            held = context.membership.get(holder.id)
            if held is not None and held.is_live:
                self._supersede(at, held, why)
            context.emit(StreamVerdict(stream, None))

        settings = context.settings
        wait_s = min(
            context.awareness.scale(settings.probe_timeout_s), settings.stream_timeout_s / 2
        )  # a newcomer waits
        self._pinger.ask(now, holder.id, wait_s, done, introduce=True)

    def _supersede(self, now: float, holder: Member, why: str) -> None:
        """Accuse the former holder, and see that it is left, not failed, if it does not refute."""
        context = self._context
        holder = context.membership.writable(holder.id)
        context.record_evidence(now, holder, "superseded", by=context.own_id, note=why)
        self._suspicion_table.accuse(now, holder, ())
        eviction: Claim = self._suspicion_table.evict(now, holder, prune=False)
        context.membership.apply(now, eviction)
        self._gossip.broadcast(now, eviction)
