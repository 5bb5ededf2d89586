"""Storage for the external nodes, services and checks that were registered with this node."""

from collections.abc import Mapping
from contextlib import suppress

import msgspec

from shoal.node.storage.database import write_row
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
            with suppress(MalformedMessage, InvalidRequest):
                if (read := ExternalKey.decode(key)) is not None:
                    found[read] = ExternalEntry.decode(value)
        return found

    def load_datacenter(self) -> str | None:
        """Read the datacenter that this node was in when it last ran. Older releases store none."""
        return self._store._load_json("datacenter", str)

    def put_datacenter(self, name: str) -> None:
        """Queue this node's datacenter for the next write."""
        self._store.put_meta("datacenter", msgspec.json.encode(name))

    async def save(self, edit: Mapping[ExternalKey, ExternalEntry | None]) -> None:
        """Atomically write entries, and delete those that are None."""
        rows = ((key.encode(), None if entry is None else entry.encode()) for key, entry in edit.items())
        await self._store._save(*(write_row("external_entries", *row, key_column="key") for row in rows))
