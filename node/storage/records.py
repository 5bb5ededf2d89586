"""Storage for records of the cluster: rows of `meta` under `record:<key>`.

Cluster tokens and external entries have rows of their own (`store` and `external`).
"""

from contextlib import suppress

from shoal.node.storage.state import State
from shoal.node.storage.write_queue import Durability, Urgency


class RecordRows:
    """Loads and queues records, and the list of those that this node carries."""

    def __init__(self, state: State) -> None:
        self._store = state.store

    def load(self) -> list[tuple[bytes, bytes]]:
        """Read the key and the value of each record, skipping damaged rows."""
        rows = []
        for name, value in self._store.read("SELECT key, CAST(value AS BLOB) FROM meta WHERE key GLOB 'record:*'"):
            with suppress(ValueError):
                rows.append((bytes.fromhex(name.removeprefix("record:")), value or b""))
        return rows

    def put(self, key: bytes, value: bytes | None, *, is_urgent: bool) -> None:
        """Queue a record, or with None its deletion. One that is not urgent takes no fsync, and can wait."""
        name = f"record:{key.hex()}"
        if is_urgent:
            self._store.put_meta(name, value)
        else:
            self._store.put_meta(name, value, Durability.CRASH, Urgency.EVENTUALLY)

    def load_carried(self) -> bytes | None:
        """Read the list of carried records; None if no run has stored one."""
        rows = self._store.read("SELECT CAST(value AS BLOB) FROM meta WHERE key = 'carried'")
        if not rows:
            return None
        return rows[0][0] or b""

    def put_carried(self, digests: bytes) -> None:
        """Queue that list for the next write."""
        self._store.put_meta("carried", digests, urgency=Urgency.EVENTUALLY)
