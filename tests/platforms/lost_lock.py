"""A program that copies its own data directory, and so lets another one into a database: `lost_lock.py DIR CASE...`.

After each kind of visit, all acknowledged writes must be found, both after a crash and after a stop.
"""

import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import trio

from shoal.agent.handlers.webhook_file import QueueFile
from shoal.node.journal.file import JournalFile
from shoal.node.storage.database import Database
from shoal.node.storage.error import StoreError
from shoal.node.storage.rows import META

VISITOR = """
import os, sqlite3, sys
connection = sqlite3.connect(sys.argv[1], timeout=0, isolation_level=None)
connection.executescript("PRAGMA synchronous = OFF; SELECT * FROM sqlite_master;" + sys.argv[2])
print("in", flush=True)
if sys.stdin.read() == "crash":
    os._exit(0)
connection.close()
"""
WRITE = "CREATE TABLE notes AS SELECT zeroblob(20000);"
VISITS = {
    "reads": ("", "close"),
    "writes": (WRITE, "close"),
    "vacuums": (WRITE + "VACUUM; PRAGMA journal_mode = DELETE", "close"),
    "writes and crashes": (WRITE, "crash"),
    "empties the log and crashes": (WRITE + "PRAGMA wal_checkpoint(TRUNCATE)", "crash"),
}


class Visitor:
    """Another program, which has the database open until `leave`."""

    def __init__(self, path, statements, ending):
        shutil.copytree(path.parent, f"{path.parent}.copy", dirs_exist_ok=True)
        command = [sys.executable, "-ISc", VISITOR, path, statements]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self._ending = ending
        assert self._process.stdout.readline() == "in\n"

    def leave(self):
        self._process.communicate(self._ending)


class State:
    query = "SELECT key FROM meta"

    def __init__(self, directory):
        self.database = Database.open(directory)
        self.path = self.database.path

    async def write(self, key):
        await self.database.wait_saved(self.database.queue.put((META, key), (bytes(3000),)))

    @property
    def connection(self):
        return self.database._connection

    async def close(self):
        await self.database.checkpoint()
        self.database.close()


class Queue:
    query = "SELECT id FROM entries"

    def __init__(self, directory):
        self.path = directory / "queue.db"
        self.file = QueueFile(self.path)

    async def write(self, key):
        self.file.write({key: bytes(3000)})

    @property
    def connection(self):
        return self.file._connection

    async def close(self):
        self.file.close()


def call_before(verb, connection, call):
    calls = [call]
    connection.set_trace_callback(lambda statement: statement.startswith(verb) and calls and calls.pop()())


def check(path, query, acknowledged, statements):
    """Read a copy of the files, as the next start would after a crash. Another process copies, so no lock is lost."""
    crashed = Path(f"{path.parent}.crashed")
    shutil.rmtree(crashed, ignore_errors=True)
    subprocess.run(["cp", "-R", path.parent, crashed], check=True)
    with closing(sqlite3.connect(crashed / path.name)) as connection:
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        lost = set(acknowledged) - {key for (key,) in connection.execute(query)}
        assert not lost, lost
        if statements:
            assert connection.execute("SELECT count(*) FROM notes").fetchall() == [(1,)]


async def between_commits(owner, visit, write):
    visit().leave()


async def across_commits(owner, visit, write):
    visitor = visit()
    with suppress(StoreError):
        await write("during")
    visitor.leave()


async def within_a_commit(owner, visit, write):
    visits = []
    call_before("COMMIT", owner.connection, lambda: visits.append(visit().leave()))
    with suppress(StoreError):
        await write("during")
    assert visits


async def from_within_a_transaction(owner, visit, write):
    visitors = []
    call_before(("INSERT", "REPLACE"), owner.connection, lambda: visitors.append(visit()))
    with suppress(StoreError):
        await write("during")
    visitors.pop().leave()


async def try_visit(owner, timing, statements, ending):
    acknowledged = []

    async def write(key):
        await owner.write(key)
        acknowledged.append(key)

    await write("before")
    await timing(owner, partial(Visitor, owner.path, statements, ending), write)
    if timing is within_a_commit:  # both wrote at once; only the node's writes are promised
        statements = ""
    check(owner.path, owner.query, acknowledged, statements)
    await write("after")
    check(owner.path, owner.query, acknowledged, statements)
    await owner.close()
    check(owner.path, owner.query, acknowledged, statements)


async def try_stop(owner, stays, statements, ending):
    await owner.write("before")
    visitor = Visitor(owner.path, statements, ending)
    if not stays:
        visitor.leave()
    await owner.close()
    if stays:
        visitor.leave()
    check(owner.path, owner.query, ["before"], statements)


async def try_start(directory, statements, ending):
    first = State(directory)
    await first.write("before")
    await first.close()
    with Database.begin(directory) as database:
        await database.wait_saved(database.queue.put((META, "start"), (bytes(9000),)))
        Visitor(database.path, statements, ending).leave()
        await database.commit_start()
        await database.flush()
    check(database.path, State.query, ["before", "start"], statements)


async def try_journal(directory, statements, ending):
    """The journal is open only during a transaction."""
    directory.mkdir()
    file = JournalFile(directory / "journal.db", "node")
    acknowledged = []

    async def write(key, meanwhile=lambda: None):
        def work(tables):
            tables._execute("CREATE TABLE IF NOT EXISTS written (key, filling)")
            tables._execute("INSERT INTO written VALUES (?, zeroblob(9000))", (key,))
            meanwhile()

        await file.transact(work)
        acknowledged.append(key)

    await write("before")
    with suppress(StoreError):
        await write("during", lambda: Visitor(file.path, statements, ending).leave())
    await write("after")
    check(file.path, "SELECT key FROM written", acknowledged, statements)


async def open_and_try(kind, run, how, directory, *visit):
    await run(kind(directory), how, *visit)


CASES = {
    "start": try_start,
    "journal": try_journal,
    **{
        f"{kind.__name__.lower()} {name}": partial(open_and_try, kind, run, how)
        for kind in (State, Queue)
        for name, run, how in (
            ("between commits", try_visit, between_commits),
            ("across commits", try_visit, across_commits),
            ("within a commit", try_visit, within_a_commit),
            ("from within a transaction", try_visit, from_within_a_transaction),
            ("before a stop", try_stop, False),
            ("across a stop", try_stop, True),
        )
    },
}


async def main(directory, *cases):
    for case in cases:
        for name, visit in VISITS.items():
            try:
                await CASES[case](Path(directory) / f"{case} {name}", *visit)
            except Exception as error:
                error.add_note(f"{case}: the other program {name}")
                raise


if __name__ == "__main__":
    trio.run(main, *sys.argv[1:])
