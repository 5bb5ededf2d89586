"""Storage for services and checks. Definitions are stored as JSON, so that later versions can read them."""

from collections.abc import Iterator, Mapping
from math import inf
from typing import Any, Literal, TypeVar

import msgspec

from shoal.node.clock import boot_id
from shoal.node.storage.database import Statement, write_meta, write_row
from shoal.node.storage.store import Store
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.definition import CheckDefinition
from shoal.protocol.catalog.service import Service

NODE = ""
"""The service id under which the node's own maintenance is stored. No service has it."""

CONFIGURED = "config"
"""Stored in place of a token id for entries that come from a config file."""
TEMPORARY = "temporary"
"""Likewise, for an embedding program's entries that end with its run."""

Registered = tuple[Literal["services", "checks", "maintenance"], str]
"""A table and an id in it."""

T = TypeVar("T")


class StoredState(msgspec.Struct, frozen=True):
    """The last result of a check."""

    status: CheckStatus
    output: str
    expires_at: float
    """When a TTL ends, in Unix seconds; 0 once it has ended, and for other kinds of check."""


class Edit(msgspec.Struct):
    """A set of changes by id, where None means deletion. Deleting a check also deletes its state."""

    services: dict[str, Service | None] = msgspec.field(default_factory=dict)
    checks: dict[str, CheckDefinition | None] = msgspec.field(default_factory=dict)
    states: dict[str, None] = msgspec.field(default_factory=dict)
    """Deletions only. `ServiceStore.save_states` writes states."""
    maintenance: dict[str, str | None] = msgspec.field(default_factory=dict)
    """The reason by service id."""
    token_id: str = ""
    """The id of the token that the new entries were registered with, or `CONFIGURED`; empty: without --acl."""
    is_reaping: bool = False
    """Whether the node removes the services by itself, because a check stayed critical."""
    reaping_reason: str = ""
    """Why that check was critical, for the history. It is not stored with the services."""

    def __bool__(self) -> bool:
        return bool(self.services or self.checks or self.states or self.maintenance)


class StoredServices(msgspec.Struct):
    """Everything stored about services and checks."""

    services: dict[str, Service]
    checks: dict[str, CheckDefinition]
    states: dict[str, StoredState]
    maintenance: dict[str, str]
    token_ids: dict[Registered, str]
    """The token that each entry was registered with, if ACLs were enabled."""
    broken: Edit
    """Entries that cannot be read, to be deleted."""


class ServiceStore:
    """Loads and saves services and checks through the node's store."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def load(self) -> StoredServices:
        """Read everything, in order of ids."""
        broken = Edit()
        services = self._load_table("services", Service, broken.services)
        checks = self._load_table("checks", CheckDefinition, broken.checks)
        states = {}
        for id, status, output, expires_at in self._store._read("SELECT * FROM check_states ORDER BY check_id"):
            try:
                states[id] = StoredState(CheckStatus(status), output, expires_at)
            except ValueError:
                broken.states[id] = None
        maintenance = dict(self._store._read("SELECT service_id, reason FROM maintenance ORDER BY service_id"))
        owners = self._store._read(
            "SELECT 'services', id, token_id FROM services "
            "UNION ALL SELECT 'checks', id, token_id FROM checks "
            "UNION ALL SELECT 'maintenance', service_id, token_id FROM maintenance"
        )
        token_ids = {(what, id): token_id for what, id, token_id in owners if token_id}
        return StoredServices(services, checks, states, maintenance, token_ids, broken)

    def _load_table(self, table: str, kind: type[T], broken: dict[str, T | None]) -> dict[str, T]:
        found = {}
        for id, definition in self._store._read(f"SELECT id, definition FROM {table} ORDER BY id"):
            try:
                found[id] = msgspec.json.decode(definition, type=kind)
            except (msgspec.DecodeError, TypeError):  # TypeError: no bytes
                broken[id] = None
        return found

    async def save(self, edit: Edit) -> None:
        """Write an edit atomically."""
        await self._store._save(
            *_rows("services", edit.services, edit.token_id),
            *_rows("checks", edit.checks, edit.token_id),
            *(
                ("DELETE FROM check_states WHERE check_id = ?", (id,))
                for id in (*(id for id, one in edit.checks.items() if one is None), *edit.states)
            ),
            *(
                write_row("maintenance", id, reason, edit.token_id, key_column="service_id")
                for id, reason in edit.maintenance.items()
            ),
        )

    async def save_states(self, states: Mapping[str, StoredState]) -> None:
        """Write the last status of checks. They change often, so this skips the fsync."""
        query = "INSERT OR REPLACE INTO check_states VALUES (?, ?, ?, ?)"
        await self._store._save_unsynced(
            *((query, (id, state.status.value, state.output, state.expires_at)) for id, state in states.items())
        )

    async def save_heartbeat(self, now: float) -> None:
        """Record that the stored states are current at this Unix time, in this boot of the machine."""
        value = msgspec.json.encode((boot_id(), now))
        await self._store._save_unsynced(write_meta("checks_heartbeat", value))

    def load_heartbeat(self) -> float | None:
        """Return the time of the last heartbeat; -inf if it is damaged or from another boot, None if there is none."""
        for (value,) in self._store._read("SELECT value FROM meta WHERE key = 'checks_heartbeat'"):
            try:
                boot, at = msgspec.json.decode(value, type=tuple[str, float])
            except (ValueError, TypeError):
                return -inf
            return at if boot == boot_id() else -inf
        return None


def encode_definition(definition: CheckDefinition) -> bytes:
    """Return a check's definition as it is stored."""
    return msgspec.json.encode(definition)


def _rows(table: str, changes: Mapping[str, Any], token_id: str) -> Iterator[Statement]:
    for id, value in changes.items():
        yield write_row(table, id, None if value is None else msgspec.json.encode(value), token_id)
