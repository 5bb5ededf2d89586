"""The security layer of one process: its keys, its gate and its cache of verified signatures."""

from functools import lru_cache

from shoal.protocol.rekey.updater import KeyUpdater
from shoal.protocol.security.datagram import DatagramCipher
from shoal.protocol.security.identity import Entropy, Identity
from shoal.protocol.security.verifier import Verifier, is_signed
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import MemberId
from shoal.simulations.world.node import Node

CHECKED_MAX = 16_384
"""The size of the signature cache that nodes share. Each verification costs 47 us."""
_is_signed = lru_cache(CHECKED_MAX)(is_signed)


class Guard:
    """Created at each process start, as in node/startup.py. Only the identity and keyring outlive it."""

    __slots__ = ("_engine", "cipher", "identity", "keyring", "keys", "verifier")

    def __init__(
        self,
        node: Node,
        identity: Identity,
        keyring: Keyring,
        start_incarnation: int,
        entropy: Entropy,
    ) -> None:
        """Wrap the node's current engine."""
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
        """Remove the limit on bytes sent to a peer that has only introduced itself.

        The sender enforces this limit, so an attacker can ignore it.
        """
        pair = self.cipher._sessions.get(peer)
        if pair is not None:
            pair.introduction_size = 0

    def credit(self, peer: MemberId) -> int:
        """Return how many payload bytes may be sent in response to a peer whose address is unverified."""
        return self.cipher.answer_max(peer, len(self._engine.local.record.raw))

    def room(self, peer: MemberId, introduce: bool) -> int:
        """Return how many bytes of payload the next datagram to a peer can carry."""
        if introduce:
            self.cipher.forget_answer(peer)
        return self.cipher.payload_max(peer, len(self._engine.local.record.raw))
