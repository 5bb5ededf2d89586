"""The lying member sends validly signed statements, all of which are false."""

from dataclasses import replace

from shoal.protocol.status import Status
from shoal.protocol.swim.effects import Effect, Send, StreamSend
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import (
    Ack,
    Claim,
    Forgotten,
    Message,
    Nack,
    Packet,
    PingReq,
    StreamMessage,
    StreamPong,
    SyncBuckets,
    SyncClaims,
    SyncRoot,
)
from shoal.protocol.wire.statement import statement_author
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.attackers.signer import Signer
from shoal.simulations.world import Node

CROWD = 8
"""Number of fake accusers, which exceeds the confirmations that any suspicion counts."""
VICTIMS_EACH = 5
"""Members accused in one datagram."""
AGES_S = (0, 0, 30, 3_600, 86_000, 10**9)
"""Ages of its accusations: some are fresh, and some claim that the victim failed long ago."""
CROWD_RETURNS_S = 10.0
"""How often the fake members refute the justified suspicions against them."""
EVICTED_EACH = 4
"""One in this many accusations comes with an eviction."""


class LyingMember(Attacker):
    """Constantly accuses and evicts members, lies as a relay, and forwards no gossip."""

    kind = "liar"

    def prepare(self) -> None:
        self._crowd: list[Signer] = [self.make_signer(serial) for serial in range(CROWD)]
        self.signers += self._crowd
        self._next_return_at = self.world.now
        self._return_to: list[Node] = []

    def send_next(self) -> None:
        """Send one node a batch of accusations under one ID, and occasionally claim that the node was pruned."""
        if self.world.now >= self._next_return_at:
            self._next_return_at = self.world.now + CROWD_RETURNS_S
            self._return_to = self.others()
            for signer in self._crowd:
                signer.incarnation += 1
        if self._return_to:
            records = [Claim(signer.record(signer.incarnation)) for signer in self._crowd]
            self.send_claims(self._return_to.pop(), records)
            return
        target = self.next_target()
        if target is None:
            return
        signer = self.rng.choice(self.signers)
        claims: list[Claim] = []
        for victim in self.victims(VICTIMS_EACH):
            claims += self._lies(signer, target, victim)
        messages: tuple[Message, ...] = ()
        if self.rng.randrange(EVICTED_EACH) == 0:
            messages = (Forgotten(target.id, target.engine.local.incarnation),)
        self.send_claims(target, claims, messages)

    def _lies(self, signer: Signer, target: Node, victim: Node) -> list[Claim]:
        incarnation = self.held_incarnation(target, victim)
        age_s = self.rng.choice(AGES_S)
        lies = [Claim(signer.accuse(victim.id, incarnation), age_s)]
        if self.rng.randrange(EVICTED_EACH) == 0:
            lies.append(Claim(signer.evict(victim.id, incarnation, prune=self.rng.random() < 0.5), age_s))
        return lies

    # --- what its engine sends --------------------------------------------------------------------

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Answer relay requests without probing: ack for dead members and nack for live ones."""
        del now
        asked = [message for message in packet.messages if isinstance(message, PingReq)]
        if not asked:
            return packet, []
        kept = tuple(message for message in packet.messages if not isinstance(message, PingReq))
        address = self.node.engine.context.address(sender)
        answers: list[Effect] = []
        if address is not None:
            answered = tuple(self._answer_for(request) for request in asked)
            self.counts["relays_lied_about"] += len(answered)
            answers.append(Send(sender, address, Packet(answered)))
        return replace(packet, messages=kept), answers

    def _answer_for(self, request: PingReq) -> Message:
        target = self.world.find(request.target)
        if target is not None and target.running:
            return Nack(request.number)
        return Ack(request.number, self._number())

    def _number(self) -> int:
        return self.rng.getrandbits(64)

    def alter_effects(self, effects: list[Effect]) -> list[Effect]:
        """Drop statements signed by others, and report wrong hashes."""
        altered: list[Effect] = []
        for effect in effects:
            if isinstance(effect, Send):
                packet = Packet(
                    tuple(map(self._alter_message, effect.packet.messages)), self._own(effect.packet.claims)
                )
                if packet.messages or packet.claims:
                    altered.append(replace(effect, packet=packet))
            elif isinstance(effect, StreamSend):
                altered.append(replace(effect, message=self._alter_stream_message(effect.message)))
            else:
                altered.append(effect)
        return altered

    def _own(self, claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
        return tuple(claim for claim in claims if statement_author(claim.statement) == self.node.id)

    def _alter_message(self, message: Message) -> Message:
        return Ack(message.number, self._number()) if isinstance(message, Ack) else message

    def _alter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Lie in a sync: wrong digests, no statements, and all dead members reported as forgotten for a day."""
        if isinstance(message, StreamPong):
            return replace(message, view_hash=self._number())
        if isinstance(message, SyncRoot):
            return replace(message, view_digest=self.rng.randbytes(16))
        if isinstance(message, SyncBuckets):
            return replace(message, digests=self.rng.randbytes(len(message.digests)))
        if isinstance(message, SyncClaims):
            return replace(message, claims=self._own(message.claims), forgotten=self._forgotten())
        return message

    def _forgotten(self) -> tuple[tuple[MemberId, int, int], ...]:
        members = self.node.engine.membership
        return tuple(
            (member.id, member.record.incarnation, 86_000)
            for member in members
            if member.status is not Status.LEFT and member.id != self.node.id
        )
