"""The read-only view of the cluster keys that datagrams and handshakes need."""

from typing import Protocol

from shoal.protocol.ulid import ClusterId, MemberId


class KeySource(Protocol):
    """Looks up cluster keys by ID. `protocol.swim.keys.keyring.Keyring` implements it and documents each method."""

    cluster_id: ClusterId
    generation: int
    """Increases with every key change. Keys derived under an earlier generation are stale."""
    newest_key_id: bytes

    @property
    def primary(self) -> bytes:
        """The ID of the key in use."""

    def key_for(self, key_id: bytes, peer: MemberId | None = None) -> bytes | None:
        """Return a key, if it is installed or the peer may still use it."""

    def keys_for(self, peer: MemberId | None) -> dict[bytes, bytes]:
        """Return the keys that may be used with a peer, by ID."""

    def all_keys(self) -> dict[bytes, bytes]:
        """Return all installed and retired keys, by ID."""
