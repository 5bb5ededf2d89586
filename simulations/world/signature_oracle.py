"""Verifies simulated signatures, which are keyed hashes that no other node can forge."""

from collections.abc import Callable
from hashlib import blake2b

from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.message import Claim, Packet
from shoal.protocol.wire.segment import SegmentPush
from shoal.protocol.wire.statement import SIGNATURE_SIZE, Record, Revocation, Statement, statement_author
from shoal.simulations.world.node import Node


class SignatureOracle:
    """Knows every member's key. A statement is genuine if its first 64 bytes match its author's keyed hash."""

    def __init__(self) -> None:
        self._keys: dict[MemberId, bytes] = {}
        self._genuine: set[bytes] = set()

    def add_key(self, id: MemberId, key: bytes) -> None:
        """Store a new identity."""
        self._keys[id] = key

    def accept(self, statement: Statement) -> None:
        """Mark a statement as genuine although its author is not a node in this world."""
        self._genuine.add(statement.raw)

    def is_genuine(self, statement: Statement) -> bool:
        """Return whether the author signed these bytes. Successful checks are cached."""
        return statement.raw in self._genuine or self.is_signed_by(statement_author(statement), statement.raw)

    def is_signed_by(self, author: MemberId, raw: bytes) -> bool:
        """Return whether the bytes of a statement or an event segment begin with the author's signature."""
        if raw in self._genuine:
            return True
        key = self._keys.get(author)
        if key is None or hash_signer(key)(raw[SIGNATURE_SIZE:]) != raw[:SIGNATURE_SIZE]:
            return False
        self._genuine.add(raw)
        return True

    def has_forged_segment(self, target: Node, packet: Packet) -> bool:
        """Check the event segments whose signer the receiver knows. The engine drops the others."""
        segments = (message.segment for message in packet.messages if type(message) is SegmentPush)
        return any(
            target.engine.public_key(segment.sender) is not None and not self.is_signed_by(segment.sender, segment.raw)
            for segment in segments
        )


def hash_signer(key: bytes) -> Callable[[bytes], bytes]:
    """Sign with a hash: 64 bytes of BLAKE2b over key and body."""

    def sign(body: bytes) -> bytes:
        return blake2b(key + body, digest_size=SIGNATURE_SIZE).digest()

    return sign


def make_key(number: int) -> bytes:
    """Return a member's 32-byte key for the object transport."""
    return blake2b(f"{number}".encode(), digest_size=32).digest()


def readable(node: Node, claims: tuple[Claim, ...]) -> tuple[Claim, ...]:
    """Remove claims that a node could not verify, because their author's key is neither stored nor included."""
    key_of = node.engine.public_key
    shown = {claim.statement.id for claim in claims if isinstance(claim.statement, Record)}
    return tuple(
        claim
        for claim in claims
        if isinstance(claim.statement, Record | Revocation)
        or (author := statement_author(claim.statement)) in shown
        or key_of(author) is not None
    )
