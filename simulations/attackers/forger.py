"""The forger sends statements in the names of members that did not sign them."""

from shoal.protocol.purpose import Purpose
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, StreamMessage, SyncClaims, SyncRoot
from shoal.protocol.wire.statement import (
    SIGNATURE_SIZE,
    Accusation,
    Eviction,
    Statement,
    encode_accusation,
    encode_eviction,
)
from shoal.simulations.attackers.attacker import Attacker
from shoal.simulations.attackers.signer import Signer, false_signature, read_record, record_body
from shoal.simulations.world import Node

AHEAD = 1_000
"""How far a forged incarnation exceeds the victim's, so that an accepted forgery could not be refuted."""
STREAM_EACH = 10
"""One in this many forgeries goes over a stream."""


class Forger(Attacker):
    """Sends each node in turn a forged statement about another member, and switches to a new ID when muted."""

    kind = "forger"

    def prepare(self) -> None:
        self._serial = 0
        self._pending: dict[int, Node] = {}

    def send_next(self) -> None:
        """Forge one statement for one node."""
        target, victims = self.next_target(), self.victims(1)
        if target is None or not victims:
            return
        if self.rng.randrange(STREAM_EACH) == 0:
            self._pending[self.dial(target, Purpose.SYNC)] = victims[0]
            return
        claim = Claim(self.forge(target, victims[0]))
        self.send_claims(target, [claim], signer=self._choose_signer())

    def _choose_signer(self) -> Signer:
        """Return its own identity or, half of the time, a new fake one."""
        if self.rng.random() < 0.5:
            return self.own_signer
        self._serial += 1
        return self.make_signer(self._serial)

    def forge(self, target: Node, victim: Node) -> Statement:
        """Return one of the statements that would do harm if they were accepted."""
        incarnation, others = self.held_incarnation(target, victim), self.victims(2)
        author = next((other.id for other in others if other is not victim), victim.id)
        kinds = (self._record, self._leave, self._own_key, self._accusation, self._eviction, self._bent)
        forged = self.rng.choice(kinds)(victim, incarnation, author)
        self.forged.add(forged.raw)
        self.counts["forgeries"] += 1
        return forged

    def _sign_falsely(self, body: bytes) -> bytes:
        """Replace the author's signature with the attacker's, or with garbage."""
        return (
            self.own_signer.sign(body) if self.rng.random() < 0.5 else false_signature(self.rng.randbytes(1))
        ) + body

    def _body(self, victim: Node, incarnation: int, *, has_left: bool, key: bytes | None = None) -> bytes:
        profile = victim.profile
        return record_body(
            victim.id,
            key or profile.public_key,
            profile.name,
            profile.address if has_left else self.node.address,
            incarnation + AHEAD,
            has_left=has_left,
            start=profile.start,
            tags=profile.tags,
            license_id=profile.license_id,
        )

    def _record(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        """Move a member to the attacker's address."""
        del author
        return read_record(self._sign_falsely(self._body(victim, incarnation, has_left=False)))

    def _leave(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        del author
        return read_record(self._sign_falsely(self._body(victim, incarnation, has_left=True)))

    def _own_key(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        """Put the attacker's key in the victim's record. The signature is valid, but the ID does not match the key."""
        del author
        body = self._body(victim, incarnation, has_left=False, key=self.node.profile.public_key)
        return read_record(self.own_signer.sign(body) + body)

    def _accusation(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        raw = self._sign_falsely(encode_accusation(author, victim.id, incarnation))
        return Accusation(raw, author, victim.id, incarnation)

    def _eviction(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        raw = self._sign_falsely(encode_eviction(author, victim.id, incarnation, True))
        return Eviction(raw, author, victim.id, incarnation, prune=True)

    def _bent(self, victim: Node, incarnation: int, author: MemberId) -> Statement:
        """Reuse the victim's signature with different content."""
        del author
        signature = victim.engine.local.record.raw[:SIGNATURE_SIZE]
        return read_record(signature + self._body(victim, incarnation, has_left=True))

    # --- over streams -----------------------------------------------------------------------------

    def handle_opened(self, stream: int) -> None:
        super().handle_opened(stream)
        self.send_on_stream(stream, SyncRoot(self.rng.randbytes(16), bytes(16)))

    def handle_message(self, stream: int, message: StreamMessage) -> None:
        """Reply to every message with a forgery, possibly out of sequence."""
        victim = self._pending.pop(stream, None)
        if victim is not None:
            claim = Claim(self.forge(victim, victim))
            self.send_on_stream(stream, SyncClaims((claim,), (), (), last=True))
        del message

    def handle_closed(self, stream: int) -> None:
        super().handle_closed(stream)
        self._pending.pop(stream, None)
