"""The fact flooder: publishes more facts than allowed, two values under one version, and facts of others."""

from dataclasses import replace

from shoal.protocol.swim.effects import Effect
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.fact import Fact
from shoal.protocol.wire.message import Claim, Packet, StreamMessage, SyncClaims
from shoal.protocol.wire.statement import statement_subject
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.world import EPOCH_MS, Node

KEY_SIZE = 40
EACH = 4
"""Facts in one datagram."""
FORGED_EACH = 20
"""One in this many datagrams has a forged fact of another member, which gets its fake sender muted."""


class FactFlooder(Attacker):
    """Keeps its engine running, but hides its own facts from it, because it would remove them."""

    kind = "boaster"

    def prepare(self) -> None:
        """Mark the node as one that signs more than one value per version."""
        self.world.equivocators.add(self.node.index)
        self._serial = 0
        self._version = EPOCH_MS + int(self.world.now * 1_000) + 1

    def send_next(self) -> None:
        """Send new facts, two values under one version, or now and then a forged fact of another member."""
        target = self.next_target()
        if target is None:
            return
        if self.rng.randrange(FORGED_EACH) == 0:
            self._forge(target)
        if self.rng.random() < 0.5:
            self._boast(target)
        else:
            self._equivocate()

    def _boast(self, target: Node) -> None:
        """Publish facts under an endless series of new keys."""
        claims = []
        for _ in range(EACH):
            self._version += 1
            key = b"boast/%d" % self._version
            claims.append(Claim(self.own_signer.fact(key.ljust(KEY_SIZE, b"."), self._version, b"v" * 60)))
        self.counts["boasts"] += len(claims)
        self.send_claims(target, claims)

    def _equivocate(self) -> None:
        """Send each half of the cluster a different value for the same key and version."""
        self._version += 1
        pair = [Claim(self.own_signer.fact(b"pair", self._version, half)) for half in (b"one", b"other")]
        self.counts["pairs_of_facts"] += 1
        for target in self.others():
            self.send_claims(target, [pair[target.index % 2]])

    def _forge(self, target: Node) -> None:
        """Send a forged fact of another member, under a fake ID that its receiver then mutes."""
        victims = self.victims(1)
        if not victims:
            return
        self._serial += 1
        author = self.make_signer(self._serial)
        version = EPOCH_MS + int(self.world.now * 1_000) + 5_000_000
        fact = author.fact(b"web", version, b"forged", owner=victims[0].id)
        self.forged.add(fact.raw)
        self.counts["forged_facts"] += 1
        self.send_claims(target, [Claim(fact)], signer=author)

    # --- what its engine receives -----------------------------------------------------------------

    def filter_packet(self, now: float, sender: MemberId, packet: Packet) -> tuple[Packet, list[Effect]]:
        """Remove the attacker's own facts."""
        del now, sender
        return replace(packet, claims=self._without_own_facts(packet.claims)), []

    def filter_stream_message(self, message: StreamMessage) -> StreamMessage:
        """Remove the attacker's own facts from a sync."""
        if isinstance(message, SyncClaims):
            return replace(message, claims=self._without_own_facts(message.claims))
        return message

    def _without_own_facts(self, claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
        own = self.node.id
        return tuple(c for c in claims if not (isinstance(c.statement, Fact) and statement_subject(c.statement) == own))
