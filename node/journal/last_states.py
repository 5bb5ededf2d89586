"""The table `last_states`: the latest recorded state of each service that exists, and where this node is blind.

A service that has been passing for a month has no entry left, so the entries alone cannot say what its state was
yesterday. This table can, and is never evicted. A restarted node also compares the catalog with it.

Releases that record no states ignore this table and the one with the entries. After a rollback and another upgrade,
both are outdated. So each transaction copies the retention clock into a *mark*, a row of `usage`. Every release
advances that clock, and a mark that differs from it means that an older one has run.
"""

import json
import sqlite3
from collections.abc import Iterable

from shoal.node.journal.entry import STATE_EVENT, Entry

States = dict[tuple[str, str], str]
"""By service and datacenter. An empty name stands for all services there, whose states are then `unknown`."""

MARK = "tracked"


class LastStates:
    """The operations on the table, within a transaction."""

    def __init__(self, connection: sqlite3.Connection) -> None:
        self._execute = connection.execute

    def has_table(self) -> bool:
        """Return whether the file has the table. A new one, or an older release's, gets it with its first write."""
        return self._execute("SELECT 1 FROM sqlite_master WHERE name = 'last_states'").fetchone() is not None

    def create(self, now: float) -> None:
        """Create the table, and a mark that matches no clock."""
        self._execute(
            "CREATE TABLE last_states (name, datacenter, state, PRIMARY KEY (name, datacenter)) WITHOUT ROWID"
        )
        self._execute("INSERT INTO usage VALUES (?, -1, ?)", (MARK, now))

    def read(self) -> States:
        """Return all rows."""
        (rows,) = self._execute(
            "SELECT json_group_array(json_array(name, datacenter, state)) FROM last_states"
        ).fetchone()
        return {(name, datacenter): state for name, datacenter, state in json.loads(rows)}

    def update(self, entries: Iterable[Entry]) -> None:
        """Apply some entries of the `STATE` budget, oldest first."""
        latest = {state_key(entry.event, entry.name, entry.datacenter): entry.status for entry in entries}
        rows = json.dumps([(*key, state) for key, state in latest.items()])
        columns = ", ".join(f"json_extract(value, '$[{index}]')" for index in range(3))
        self._execute(f"INSERT OR REPLACE INTO last_states SELECT {columns} FROM json_each(?)", (rows,))
        if not all(latest.values()):
            self._execute("DELETE FROM last_states WHERE state = ''")

    def mark(self, clock_s: float, now: float) -> None:
        """Store that the table is up to date at this reading of the retention clock."""
        self._execute("UPDATE usage SET size = ?, whole_since = ? WHERE name = ?", (_as_mark(clock_s), now, MARK))

    def outdated_since(self, clock_s: float) -> float | None:
        """Return when the table was created or last up to date, unless it is up to date now."""
        mark, at = self._execute("SELECT size, whole_since FROM usage WHERE name = ?", (MARK,)).fetchone()
        return None if mark == _as_mark(clock_s) else float(at)


def state_key(event: str, name: str, datacenter: str) -> tuple[str, str]:
    """Return the key in `States` that an entry is about."""
    return (name if event == STATE_EVENT else ""), datacenter


def _as_mark(clock_s: float) -> int:
    return int(clock_s * 1_000)
