"""Storage for the external nodes, services and checks that were registered with this node."""

from collections.abc import Mapping

from shoal.node.storage.store import Store
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey
from shoal.protocol.error import InvalidRequest, MalformedMessage


class ExternalStore:
    """Loads and saves the `external_entries` table."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def load(self) -> dict[ExternalKey, ExternalEntry]:
        """Read all entries in key order, skipping invalid ones."""
        found = {}
        for key, value in self._store._read("SELECT key, value FROM external_entries ORDER BY key"):
            try:
                read = ExternalKey.decode(key)
                if read is not None:
                    found[read] = ExternalEntry.decode(value)
            except (MalformedMessage, InvalidRequest):
                continue
        return found

    async def save(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        """Atomically write entries, and delete those that are None."""
        await self._store._save(
            *(
                ("DELETE FROM external_entries WHERE key = ?", (key.encode(),))
                if entry is None
                else ("INSERT OR REPLACE INTO external_entries VALUES (?, ?)", (key.encode(), entry.encode()))
                for key, entry in edit.items()
            )
        )
