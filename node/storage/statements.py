"""The statements that write one row, and those that undo a write that ends after its caller has failed.

Suppose that the deregistration of an external node hangs, and its request fails. The node stays in memory, so a new
registration changes nothing and succeeds. If the hung write stood, that registration would be lost at the next start.
"""

import re
import sqlite3
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

Statement = tuple[str, Sequence[Any]]

_ONE_ROW: Final = re.compile(r"INSERT(?: OR REPLACE)? INTO (\w+) VALUES \(\?.*|DELETE FROM (\w+) WHERE \w+ = \?")
"""The first parameter of these statements is the table's key, which is its first column."""
_ALL_ROWS: Final = re.compile(r"DELETE FROM (\w+)")


def write_row(table: str, key: object, value: object, *more: object, key_column: str = "id") -> Statement:
    """Return the statement that replaces a row, or deletes it if `value` is None."""
    if value is None:
        return f"DELETE FROM {table} WHERE {key_column} = ?", (key,)
    return f"INSERT OR REPLACE INTO {table} VALUES (?, ?{', ?' * len(more)})", (key, value, *more)


write_meta = partial(write_row, "meta", key_column="key")


def find_undo(connection: sqlite3.Connection, statement: Statement) -> list[Statement]:
    """Return what restores the rows that a statement is about to replace or delete.

    The result is empty for other statements. They only prune tables, record times, or write the keyring, which its
    owner writes again after any failure.
    """
    query, parameters = statement
    if match := _ONE_ROW.fullmatch(query):
        table = match[1] or match[2]
        key_column = connection.execute(f"SELECT * FROM {table} LIMIT 0").description[0][0]
        selection, key = f"FROM {table} WHERE {key_column} = ?", parameters[:1]
    elif match := _ALL_ROWS.fullmatch(query):
        table = match[1]
        selection, key = f"FROM {table}", ()
    else:
        return []
    rows = connection.execute(f"SELECT * {selection}", key).fetchall()
    inserts = [(f"INSERT OR REPLACE INTO {table} VALUES ({', '.join('?' * len(row))})", row) for row in rows]
    return [(f"DELETE {selection}", key), *inserts]
