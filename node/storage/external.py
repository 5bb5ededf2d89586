"""Storage for the cluster's external nodes, services and checks.

The rows are those of every release, which publishes all of them after a rollback.
"""

from collections.abc import Mapping
from contextlib import suppress

import msgspec

from shoal.node.storage.database import Statement, write_row
from shoal.node.storage.state import State
from shoal.protocol.catalog.external import ExternalEntry, ExternalKey
from shoal.protocol.error import InvalidRequest, MalformedMessage
from shoal.protocol.ulid import MemberId


class ExternalStore:
    """Loads and saves the `external_entries` table."""

    def __init__(self, state: State) -> None:
        self._state = state
        self._store = state.store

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

    def load_peers(self) -> list[MemberId]:
        """Read the members that have shared this node's datacenter."""
        return [MemberId(id) for id in self._store._load_json("datacenter_peers", list[bytes]) or ()]

    def put_peers(self, ids: list[MemberId]) -> None:
        """Queue the members that have shared this node's datacenter for the next write."""
        self._store.put_meta("datacenter_peers", msgspec.json.encode(ids))

    def load_is_multi_site(self) -> bool:
        """Read whether this node has ever listed several datacenters at once."""
        return bool(self._store._load_json("multi_site", bool))

    def put_is_multi_site(self) -> None:
        """Queue for the next write that this node has listed several datacenters."""
        self._store.put_meta("multi_site", b"true")

    async def save(self, edit: Mapping[ExternalKey, ExternalEntry]) -> None:
        """Atomically write entries."""
        await self._store._save(*(_write_entry(key.encode(), entry.encode()) for key, entry in edit.items()))

    def put(self, key: bytes, value: bytes | None, *, is_urgent: bool) -> None:
        """Queue an encoded entry, or with None its deletion."""
        self._store._queued[f"external_entries:{key.hex()}"] = _write_entry(key, value)
        if is_urgent:
            self._state.write_soon()


def _write_entry(key: bytes, value: bytes | None) -> Statement:
    return write_row("external_entries", key, value, key_column="key")
