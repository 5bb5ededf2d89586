"""The equivocator signs two records with the same incarnation, and sends one to each half of the cluster."""

from dataclasses import replace

from shoal.protocol.swim.effects import Effect
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet, StreamMessage, SyncClaims
from shoal.protocol.wire.statement import statement_subject
from shoal.simulations.attackers.attacker import Attacker

PAIR_S = 2.0
"""Seconds for which each pair of records is repeated, which is long enough for a sync."""


class Equivocator(Attacker):
    """Keeps its engine running, but hides its own records from it, because it would refute both."""

    kind = "equivocator"

    def prepare(self) -> None:
        """Mark the node as one that signs more than one record per incarnation."""
        self.world.equivocators.add(self.node.index)
        self._next_pair_at = self.world.now

    def send_next(self) -> None:
        """Send both records at once, so that neither half sees the other's first."""
        if self.world.now >= self._next_pair_at:
            self._next_pair_at = self.world.now + PAIR_S
            self._sign_pair()
        for target in self.others():
            self.send_claims(target, [self._pair[target.index % 2]])

    def _sign_pair(self) -> None:
        """Sign two records that differ in a tag."""
        self.own_signer.incarnation = max(self.own_signer.incarnation, self.node.engine.local.incarnation) + 1
        self.counts["pairs"] += 1
        self._pair = tuple(
            Claim(self.own_signer.record(self.own_signer.incarnation, tags={"say": f"{half} {self.counts['pairs']}"}))
            for half in ("one", "other")
        )

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Remove claims about this node."""
        del now, sender
        return replace(packet, claims=self._about_others(packet.claims)), []

    def filter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Remove claims about this node from a sync."""
        return (
            replace(message, claims=self._about_others(message.claims)) if isinstance(message, SyncClaims) else message
        )

    def _about_others(self, claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
        return tuple(claim for claim in claims if statement_subject(claim.statement) != self.node.id)
