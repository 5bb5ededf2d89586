"""What stands between one process's engine and the bytes: its keys, its gate, and what it has verified."""

from functools import lru_cache

from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.identity import Entropy, Identity
from shoal.protocol.security.verifier import Verifier, is_signed
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.swim.keys.updater import KeyUpdater
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node

CHECKED_MAX = 16_384
"""Signatures that are not checked again when another node receives them: each costs 47 us."""
_is_signed = lru_cache(CHECKED_MAX)(is_signed)


class Guard:
    """Made for each life of a process, as node/startup.py does; only identity and keyring outlive it."""

    __slots__ = ("_engine", "cipher", "identity", "keyring", "keys", "verifier")

    def __init__(
        self,
        node: Node,
        identity: Identity,
        keyring: Keyring,
        start_incarnation: int,
        entropy: Entropy,
    ) -> None:
        """Guard the engine that a node has now."""
        self._engine = node.engine
        self.identity, self.keyring = identity, keyring
        lookup_key = node.engine.public_key
        self.verifier = Verifier(keyring.cluster_id, lookup_key, check=_is_signed)
        self.keys = KeyUpdater(node.engine, keyring, self.verifier.open_statement, self.verifier.operator_id)
        is_revoked = node.engine.membership.revocations.is_revoked
        held_back = node.engine.duplicates.is_held_back
        self.cipher = DatagramCipher(
            identity, keyring, self.verifier, start_incarnation, entropy, lookup_key, is_revoked, held_back
        )

    def lift_answer_limit(self, peer: MemberId) -> None:
        """Seal as much to a peer that has only introduced itself as to any other.

        To hold back there is the sender's part, and an attacker's code is changed.
        """
        pair = self.cipher._sessions.get(peer)
        if pair is not None:
            pair.introduction_size = 0

    def credit(self, peer: MemberId) -> int:
        """Return how many bytes of payload may answer a peer whose address is not proven."""
        return self.cipher.answer_max(peer, len(self._engine.local.record.raw))

    def room(self, peer: MemberId, introduce: bool) -> int:
        """Return how many bytes of payload the next datagram to a peer can carry."""
        if introduce:
            self.cipher.forget_answer(peer)
        return self.cipher.payload_max(peer, len(self._engine.local.record.raw))
