"""Cluster tokens as records of the cluster (`node.records`). A revoked version replaces the other, never the reverse.

An expired token needs no carriers. Its revocation does, because the clock that reports the expiry may be wrong.
"""

from shoal.node.records.ranking import Placement
from shoal.node.records.store import CARRIERS, RecordStore
from shoal.node.runtime.host import wall_time
from shoal.protocol.license.cluster_token import RECORD_PREFIX, TokenRecord


class TokenReplicas(RecordStore[str, TokenRecord]):
    """The verified records, by token ID. `ClusterTokens` decides which of them to admit."""

    def encode_key(self, key: str) -> bytes:
        """Return the key of a token's fact."""
        return RECORD_PREFIX + bytes.fromhex(key)

    def encode(self, record: TokenRecord) -> bytes:
        """Return the value of its fact."""
        return record.encode()

    def supersedes(self, record: TokenRecord, other: TokenRecord) -> bool:
        """Return whether a record revokes the other."""
        return record.is_revoked and not other.is_revoked

    def carriers_wanted(self, record: TokenRecord) -> int:
        """Return 0 for a token that has expired without being revoked."""
        has_expired = record.grant.expires_ms <= wall_time() * 1000
        return 0 if has_expired and not record.is_revoked else CARRIERS

    def placement(self, key: str) -> Placement:
        """Order the members by ID. All members must use one order, or every carrier could withdraw at once."""
        return Placement(None)
