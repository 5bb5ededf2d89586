"""The tables of the database as maps from a key to values. Every write replaces or deletes one row of these.

`schema` has the columns. The key is the first one, and the values are the others, in order.
"""

from typing import Any, Final

Values = tuple[Any, ...]


class Table:
    """A table, with the statements that read and write one row."""

    def __init__(self, name: str, key_column: str, value_count: int) -> None:
        self.name = name
        self.replace = f"INSERT OR REPLACE INTO {name} VALUES (?{', ?' * value_count})"
        self.select = f"SELECT * FROM {name} WHERE {key_column} = ?"
        self.delete = f"DELETE FROM {name} WHERE {key_column} = ?"

    def __repr__(self) -> str:
        return self.name


Row = tuple[Table, int | str | bytes]
"""A table and a key in it."""

META: Final = Table("meta", "key", 1)
KEYRING: Final = Table("keyring", "one", 1)
CONTACTS: Final = Table("contacts", "id", 7)
SEEDS: Final = Table("seeds", "position", 1)
DISPLAY_NAMES: Final = Table("display_names", "id", 1)
TOKENS: Final = Table("tokens", "hash", 5)
REVOCATIONS: Final = Table("revocations", "id", 3)
SERVICES: Final = Table("services", "id", 2)
CHECKS: Final = Table("checks", "id", 2)
CHECK_STATES: Final = Table("check_states", "check_id", 3)
MAINTENANCE: Final = Table("maintenance", "service_id", 2)
EXTERNAL_ENTRIES: Final = Table("external_entries", "key", 1)


def holds_secret(row: Row) -> bool:
    """Return whether a row can hold a secret: cluster keys, a join token, or a check with its URL and headers."""
    table, key = row
    return table in (KEYRING, CHECKS) or (table is META and str(key).startswith("join_token:"))
