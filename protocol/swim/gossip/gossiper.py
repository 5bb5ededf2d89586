"""Gossip: every datagram of this node leaves here, and takes along what is still to be broadcast (piggyback).

While anything is queued a round of gossip runs each interval, to some members drawn by chance (SWIM 4.1; memberlist's
gossip). A member whose address is not proven gets questions, answers of no more bytes than came, and no gossip.
"""

from collections import OrderedDict
from collections.abc import Callable, Sequence

from shoal.protocol.address import Address
from shoal.protocol.budget import Budget
from shoal.protocol.status import Status
from shoal.protocol.swim.context import Context
from shoal.protocol.swim.effects import Send
from shoal.protocol.swim.gossip.broadcast_queue import RETRANSMITS_MIN, BroadcastQueue, retransmit_limit
from shoal.protocol.swim.members.address_proof import AddressProofs, Credit
from shoal.protocol.swim.timers import Timer
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Message,
    Packet,
    Ping,
    PingReq,
    RecordReq,
    ShowKeys,
    TwinPing,
)
from shoal.protocol.wire.packet import encode_packet
from shoal.protocol.wire.statement import Statement

MESSAGE_SIZE_MAX = 48
"""Encoded size of any control message, rounded up."""
ACCUSATIONS_MAX = 2
"""Accusations sent to their subject: one is enough to refute, a second survives an unknown accuser."""
FACT_BROADCASTS_MAX = 256
"""Facts in the queue, behind all that is broadcast about members; beyond it a sync brings them."""
FACT_RETRANSMITS = 6
"""Times each member sends a fact, in clusters of any size: what that misses, a sync finds. At memberlist's 12 one
change a second in a hundred members cost each of them 5,400 B/s."""
FACT_BROADCAST_SIZE_MAX = 1_150
"""Bytes. A larger fact does not fit one datagram and is pushed by sync (`fact_push`)."""
PIGGYBACKS_BURST = 3
"""How many pings and acks in a burst may carry one of a claim's last `RETRANSMITS_MIN` transmissions; after that, one
per gossip round. Without this limit, a member that pings continuously would receive every copy."""
FORMER_KEYS_MAX = 512
"""Keys of the last revoked peers, kept until what was sent to them is sealed; no one message revokes more."""

Room = Callable[[MemberId, bool], int]
"""Returns how many bytes of payload one datagram to a peer can carry; with True, as an introduction."""

INTRODUCTION_SIZE = 400
"""What an introduction takes of it: the record, and a second seal."""
PAYLOAD_CAPACITY = 1_300
"""Payload bytes of one datagram where the shell does not know: 1,400 less header, nonce, tag and prefix."""


def default_capacity(peer: MemberId, introduce: bool) -> int:
    """Return the room that is left beside a record of usual size."""
    del peer
    return PAYLOAD_CAPACITY - (INTRODUCTION_SIZE if introduce else 0)


class Gossiper:
    """Owned by one Engine; its components send through it."""

    def __init__(self, context: Context, room: Room, credit: Credit | None) -> None:
        """Send through a shell that knows how much room a datagram has; without `credit` each address is believed."""
        self._context = context
        self.room = room
        self.proofs = AddressProofs(credit, context.shared_view.contacts)
        self.queue = BroadcastQueue()
        """Claims about members."""
        self.fact_queue = BroadcastQueue(FACT_BROADCASTS_MAX)
        self.quiet_since = 0.0
        """When the queue last ran empty."""
        self._last_round_at = float("-inf")
        self._piggybacks = Budget(context.settings.gossip_interval_s, PIGGYBACKS_BURST)
        self._former_keys: OrderedDict[MemberId, bytes] = OrderedDict()

    # --- sending --------------------------------------------------------------------------------

    def public_key(self, id: MemberId) -> bytes | None:
        """Return the key of a peer that was ever met; of a revoked one until what was sent to it is sealed."""
        return self._context.public_key(id) or self._former_keys.get(id)

    def send(
        self,
        now: float,
        to: MemberId,
        messages: tuple[Message, ...],
        claims: Sequence[Claim] = (),
        *,
        introduce: bool = False,
        piggyback: bool = True,
    ) -> None:
        """Send messages, the claims that must go with them, and broadcasts that still fit."""
        context = self._context
        address = context.address(to)
        if address is None or to == context.own_id:
            return
        if not self.proofs.is_proven(to, address):
            self._send_unproven(now, to, address, messages, claims, introduce=introduce)
            return
        packed: tuple[Claim, ...] = ()
        if claims or (piggyback and self.has_broadcasts):  # without either there is always room: no need to ask
            packed = self._pack(now, to, len(messages), claims, introduce=introduce, piggyback=piggyback)
        if messages or packed:
            context.emit(Send(to, address, Packet(messages, packed), introduce))

    def _send_unproven(
        self,
        now: float,
        to: MemberId,
        address: Address,
        messages: tuple[Message, ...],
        claims: Sequence[Claim],
        *,
        introduce: bool,
    ) -> None:
        """Send a question of this node's, or an answer of no more bytes than came; either asks for a proof."""
        context, proofs = self._context, self.proofs
        asked = next((message for message in messages if isinstance(message, Ping | PingReq | TwinPing)), None)
        if asked is not None or any(type(message) in (ShowKeys, RecordReq) for message in messages):
            packed = self._pack(now, to, len(messages), claims, introduce=introduce, piggyback=False) if claims else ()
            if asked is not None:
                proofs.record_challenge(to, asked.number, address)
            context.emit(Send(to, address, Packet(messages, packed), introduce))
            return
        room = 0 if proofs.credit is None else proofs.credit(to)
        ping = Ping(proofs.pending_challenge(to, address) or context.number())
        shortest = tuple(Ack(one.number, None) if isinstance(one, Ack) else one for one in messages)
        for chosen in ((*messages, ping), messages, shortest):
            left = room - len(encode_packet(Packet(chosen)))
            if left >= 0 and chosen:
                if chosen[-1] is ping:
                    proofs.record_challenge(to, ping.number, address)
                context.emit(Send(to, address, Packet(chosen, _fitting(claims, left)), is_answer=True))
                return

    def _pack(
        self,
        now: float,
        to: MemberId,
        message_count: int,
        claims: Sequence[Claim],
        *,
        introduce: bool,
        piggyback: bool,
    ) -> tuple[Claim, ...]:
        """Fill one datagram, beside its messages, with the claims that must go and those that may go."""
        room = self.room(to, introduce) - 4 - MESSAGE_SIZE_MAX * message_count
        chosen = list(_fitting(claims, room))
        if piggyback and self.has_broadcasts:
            room -= sum(map(encoded_claim_size, chosen))
            packed = {claim.statement.raw for claim in chosen}
            queued = self._dequeue(now, to, room, is_round=not message_count)
            chosen += [claim for claim in queued if claim.statement.raw not in packed]
        return tuple(chosen)

    def _dequeue(self, now: float, to: MemberId, room: int, *, is_round: bool) -> list[Claim]:
        """Return the broadcasts that fit so many bytes; what is sent to a member that is not alive is not counted."""
        membership = self._context.membership
        member = membership.get(to)
        counts = member is not None and member.status is Status.ALIVE
        reserve = RETRANSMITS_MIN if counts and not is_round and not self._piggybacks.take(now) else 0
        limit = retransmit_limit(self._context.settings.retransmit_mult, membership.live_count)
        had = len(self.queue)
        chosen = self.queue.take(room, limit if counts else None, reserve=reserve)
        if had and not len(self.queue):
            self.quiet_since = now
        if len(self.fact_queue):
            room -= sum(encoded_claim_size(claim) for claim in chosen)
            chosen += self.fact_queue.take(room, min(limit, FACT_RETRANSMITS) if counts else None, reserve=reserve)
        return chosen

    def send_to_former(self, id: MemberId, public_key: bytes, address: Address, claim: Claim) -> None:
        """Send a claim to a peer that is no member any more, or never was; its key is kept until it is sealed."""
        self._former_keys[id] = public_key
        if len(self._former_keys) > FORMER_KEYS_MAX:
            self._former_keys.popitem(last=False)
        self._context.emit(Send(id, address, Packet((), (claim,))))

    # --- accusations to refute ------------------------------------------------------------------

    def accusations_against(self, now: float, id: MemberId) -> tuple[Claim, ...]:
        """Return what a member must refute, few enough to go with a ping or an ack (Lifeguard's buddy system)."""
        member = self._context.membership.get(id)
        if member is None or not (member.entry.accusations or member.entry.eviction):
            return ()
        claims = member.accusations_against(now)
        accusations, rest = claims[:ACCUSATIONS_MAX], claims[len(member.entry.accusations) :]
        return tuple(dict.fromkeys((*accusations, *rest)))

    def buddy_claims(self, now: float, id: MemberId) -> tuple[Claim, ...]:
        """Return what an ordinary ping carries of this: nothing where the buddy system is off."""
        return self.accusations_against(now, id) if self._context.settings.buddy else ()

    def request_refutation(self, now: float, id: MemberId) -> None:
        """Ask a member that answers to rise above its incarnation, though it did not refute its accusations.

        It may not be able to read them: their author is known here and was made to be forgotten there. (Three made-up
        accusers had a healthy member of ten held failed for good, by 30 datagrams and 5 % loss.)
        """
        member = self._context.membership.get(id)
        if member is not None and member.status is not Status.ALIVE and not member.record.has_left:
            self.send(now, id, (Forgotten(id, member.record.incarnation),), piggyback=False)

    # --- broadcasting ---------------------------------------------------------------------------

    @property
    def has_broadcasts(self) -> bool:
        """Whether anything is queued."""
        return self.queue.size > 0 or self.fact_queue.size > 0

    @property
    def queued_size(self) -> int:
        """Bytes of all that is queued."""
        return self.queue.size + self.fact_queue.size

    def broadcast(self, now: float, *claims: Claim) -> None:
        """Queue claims about members, and arm a round."""
        for claim in claims:
            self.queue.add(claim)
        self.arm(now)

    def record_heard(self, statement: Statement) -> None:
        """Note that another member sends a claim that this node holds already."""
        if self.has_broadcasts:
            limit = retransmit_limit(self._context.settings.retransmit_mult, self._context.membership.live_count)
            self.queue.record_heard(statement, limit)

    def broadcast_fact(self, now: float, fact: Fact) -> None:
        """Queue a fact behind what is broadcast about members, if it fits a datagram."""
        if len(fact.raw) > FACT_BROADCAST_SIZE_MAX:
            self.fact_queue.forget_fact(fact)
            return
        self.fact_queue.add(Claim(fact))
        self.arm(now)

    def arm(self, now: float) -> None:
        """Arm the next round: at once after a pause, else an interval after the last."""
        context = self._context
        if context.silent or context.timers.deadline(Timer.GOSSIP) is not None:
            return
        pause_s = context.awareness.scale(context.settings.gossip_interval_s)
        context.timers.arm(max(now, self._last_round_at + pause_s), Timer.GOSSIP)

    def handle_timer(self, now: float) -> None:
        """Run one round: some members get what is queued; another round follows while anything is."""
        context = self._context
        self._last_round_at = now
        if context.silent or not self.has_broadcasts:
            return
        context.counters.gossip_rounds += 1
        targets = self._choose_targets(now)
        if targets:
            context.trace("gossip", members=len(targets), queued=len(self.queue) + len(self.fact_queue))
        for id in targets:
            self.send(now, id, ())
        if self.has_broadcasts:
            if context.membership.live_count > 1:
                self.arm(now)
            else:
                self.quiet_since = now

    def _choose_targets(self, now: float) -> list[MemberId]:
        """Return members drawn by chance, an old acquaintance among them, and now and then one that just failed."""
        context, settings = self._context, self._context.settings
        targets = self._sample_proven(settings.gossip_fanout)
        recent = context.book.failed_since(now - settings.gossip_to_failed_s)
        old = context.long_lived_peers.sample()
        if old is not None and old not in targets:
            targets[:1] = [old]
        if recent and context.rng.random() < len(recent) / (len(recent) + context.membership.live_count):
            targets[-1:] = [context.rng.choice(recent)]
        return targets

    def _sample_proven(self, count: int) -> list[MemberId]:
        """Return members whose addresses are proven: of all by chance, or of those alone where many are not."""
        context, proofs = self._context, self.proofs
        chosen = context.membership.sample_live(context.rng, count, frozenset((context.own_id,)))
        proven = [id for id in chosen if (address := context.address(id)) and proofs.is_proven(id, address)]
        if len(proven) == len(chosen):
            return chosen
        more = proofs.sample(context.rng, count, context.membership.is_live)
        return list(dict.fromkeys((*proven, *more)))[:count]


def _fitting(claims: Sequence[Claim], room: int) -> tuple[Claim, ...]:
    """Return the claims that fit so many bytes."""
    chosen = []
    for claim in claims:
        size = encoded_claim_size(claim)
        if size <= room:
            chosen.append(claim)
            room -= size
    return tuple(chosen)
