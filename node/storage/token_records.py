"""Storage for the records of cluster tokens.

Each is a row of `meta` under `token:<cluster ID>:<token ID>`, which older releases ignore.
"""

from collections.abc import Mapping

from shoal.node.storage.database import Statement
from shoal.node.storage.error import StoreError, describe_damage
from shoal.node.storage.store import Store
from shoal.protocol.error import MalformedMessage
from shoal.protocol.license.cluster_token import TokenRecord
from shoal.protocol.ulid import ClusterId


class TokenRecordStore:
    """Loads and saves the token records of one cluster."""

    def __init__(self, store: Store, cluster_id: ClusterId) -> None:
        self._store = store
        self._prefix = f"token:{cluster_id.hex()}:"

    def load(self) -> list[TokenRecord]:
        """Read all records, without verifying their signatures.

        Raises:
            StoreError: one is damaged. Skipping it could undo a revocation.
        """
        rows = self._store._read("SELECT CAST(value AS BLOB) FROM meta WHERE key GLOB ?", (f"{self._prefix}*",))
        try:
            return [TokenRecord.decode(value or b"") for (value,) in rows]
        except MalformedMessage as error:
            raise StoreError(describe_damage(f"invalid cluster token: {error}", self._store.path)) from None

    async def add(self, record: TokenRecord) -> None:
        """Write the record of a new token. A failed write changes nothing."""
        await self._store._save(self._statement(record.grant.id, record))

    async def save(self, edit: Mapping[str, TokenRecord | None]) -> None:
        """Atomically write records by token ID, and delete those that are None. A failed write is retried."""
        await self._store._save_or_retry({self._prefix + id: self._statement(id, new) for id, new in edit.items()})

    def _statement(self, id: str, record: TokenRecord | None) -> Statement:
        if record is None:
            return "DELETE FROM meta WHERE key = ?", (self._prefix + id,)
        return "INSERT OR REPLACE INTO meta VALUES (?, ?)", (self._prefix + id, record.encode())
