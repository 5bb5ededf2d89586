"""The revocation evader: ignores every revocation, its own as well as others'."""

from dataclasses import replace

from shoal.protocol.purpose import Purpose
from shoal.protocol.swim.effects import Effect
from shoal.protocol.swim.gossip.gossiper import MESSAGE_SIZE_MAX
from shoal.protocol.swim.sync.listing import END, START
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.claim import encoded_claim_size
from shoal.protocol.wire.message import (
    Claim,
    Join,
    Packet,
    Ping,
    StreamMessage,
    SyncBuckets,
    SyncClaims,
    SyncRoot,
    SyncSummaries,
    Topic,
)
from shoal.protocol.wire.statement import Revocation
from shoal.protocol.wire.sync import BUCKET_COUNT
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.world import Node

STREAM_EACH = 4
"""One in this many sends opens a stream to join or sync."""


class RevocationEvader(Attacker):
    """Keeps acting as a member, and sends every node the records of all revoked members."""

    kind = "stubborn"

    def prepare(self) -> None:
        self._purposes: dict[int, Purpose] = {}

    def send_next(self) -> None:
        """Send one node the newest records of members that are revoked there, or open a stream to it."""
        target = self.next_target()
        if target is None:
            return
        if self.rng.randrange(STREAM_EACH) == 0:
            purpose = self.rng.choice((Purpose.JOIN, Purpose.SYNC))
            self._purposes[self.dial(target, purpose)] = purpose
            return
        claims = self._records_of_the_barred(target)
        self.counts["smuggled"] += len(claims)
        self.send_claims(target, claims, (Ping(self.rng.getrandbits(32)),))

    def _records_of_the_barred(self, target: Node) -> list[Claim]:
        """Return stored records of the members that a node has revoked, up to one datagram's worth.

        The attacker's own cipher still limits what it sends to an unverified address.
        """
        is_revoked, engine = target.engine.membership.revocations.is_revoked, self.node.engine
        room = engine.gossip.room(target.id, False) - 2 * MESSAGE_SIZE_MAX
        claims = []
        for member in engine.membership:
            claim = Claim(member.record)
            if is_revoked(member.id) and (size := encoded_claim_size(claim)) <= room:
                claims.append(claim)
                room -= size
        return claims

    # --- what its engine receives -----------------------------------------------------------------

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Remove every revocation."""
        del now, sender
        return replace(packet, claims=_without_words(packet.claims)), []

    def filter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Remove every revocation, and every request for one."""
        if isinstance(message, SyncClaims):
            wanted = tuple(key for key in message.wanted if key[0] is not Topic.REVOCATION)
            return replace(message, claims=_without_words(message.claims), wanted=wanted)
        return message

    # --- its own streams --------------------------------------------------------------------------

    def handle_opened(self, stream: int) -> None:
        """Request a join or a sync immediately."""
        super().handle_opened(stream)
        self.counts["doors_opened"] += 1
        if self._purposes.get(stream) is Purpose.JOIN:
            self.send_on_stream(stream, Join(Claim(self.node.engine.local.record)))
        else:
            self.send_on_stream(stream, SyncRoot(self.rng.randbytes(16), bytes(16)))

    def handle_message(self, stream: int, message: StreamMessage) -> None:
        """Answer a sync with the records of revoked members."""
        if self._purposes.pop(stream, None) is Purpose.SYNC and isinstance(message, SyncBuckets):
            far = {member.id: member for member in self.node.engine.membership}
            claims = tuple(Claim(far[id].record) for id in far if self.world.revocations.is_revoked(id))
            self.send_on_stream(stream, SyncClaims(claims, (), (), last=True))
            self.send_on_stream(stream, SyncSummaries(bytes(range(BUCKET_COUNT)), START, END, ()))

    def handle_closed(self, stream: int) -> None:
        super().handle_closed(stream)
        self._purposes.pop(stream, None)


def _without_words(claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
    return tuple(claim for claim in claims if not isinstance(claim.statement, Revocation))
