"""A bug in the journal is counted, and costs as little history as possible."""

import os
import sqlite3
from contextlib import closing

import pytest
import trio

from shoal.node.journal import journal as module
from shoal.node.journal.entry import MEMBER, Entry, Observation
from shoal.node.journal.spool import Spool
from shoal.node.journal.tables import Tables
from tests.node.journal.harness import add, read, start
from tests.support.polling import until

BUGS = {
    "ValueError": lambda *_: int("x"),
    "TypeError": lambda *_: len(1),
    "KeyError": lambda *_: {}["x"],
    "OperationalError": lambda tables, *_: tables._execute("SELECT mistyped FROM usage"),
    "ProgrammingError": lambda tables, *_: tables._execute("SELECT ?", (object(),)),
}


@pytest.fixture
def path(tmp_path):
    return tmp_path / "journal.db"


@pytest.mark.parametrize("name", BUGS)
async def test_a_bug_leaves_a_sound_history_in_place(path, monkeypatch, name, contained_errors):
    journal = start(path)
    journal.record(Observation(Entry(MEMBER, module.wall_time(), "member-join", "before", "joined"), "subject"))
    await journal.flush()
    with monkeypatch.context() as patch:
        patch.setattr(Tables, "evict", BUGS[name])
        add(journal, MEMBER, "during")
        await journal.flush()
        await journal.flush()
    assert not path.with_name("journal.db.damaged").exists()
    assert journal.supervisor.errors["journal.journal"].last_type == name
    assert not journal.disk_failure
    await journal.flush()
    assert await read(journal, "member") == ["during", "before"]


async def test_a_bug_in_a_search_leaves_the_history_in_place(path, monkeypatch):
    journal = start(path)
    add(journal, MEMBER, "before")
    with monkeypatch.context() as patch:
        patch.setattr(Tables, "search", BUGS["KeyError"])
        with pytest.raises(KeyError):
            await read(journal, "member")
    assert await read(journal, "member") == ["before"]


@pytest.mark.parametrize(
    "statement",
    [
        "UPDATE baseline SET body = '[1]'",
        "UPDATE baseline SET body = replace(body, '\"member\"', '\"mumble\"')",
        "DELETE FROM usage WHERE name = 'member_entries'",
        "UPDATE usage SET size = 1 << 40",
        "UPDATE usage SET whole_since = 'x'",
        "UPDATE run SET stopped_at = 'x'",
        "PRAGMA user_version = 0",
    ],
)
async def test_damaged_rows_are_no_bug(path, statement):
    journal = start(path)
    journal.record(Observation(Entry(MEMBER, module.wall_time(), "member-join", "n2", "joined"), "subject"))
    await journal.flush()
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute(statement)
    journal = start(path)
    journal.settle(1)
    await journal.flush()
    assert path.with_name("journal.db.damaged").exists()
    assert not journal.failure


async def test_an_entry_that_cannot_be_written_is_dropped_alone(path, contained_errors):
    journal = start(path)
    add(journal, MEMBER, "before", age_s=1)
    add(journal, MEMBER, "poison", evidence=(None,))
    add(journal, MEMBER, "after")
    await journal.flush()
    await journal.flush()
    assert (journal.failure, journal.dropped_count) == ("", 1)
    assert await read(journal, "member") == ["after", "before"]
    assert "journal-gap" in await read(journal, "agent", "event")


async def test_a_bug_in_the_spool_is_counted_and_loses_nothing(path, monkeypatch, contained_errors):
    journal = start(path)
    await journal.flush()
    monkeypatch.setattr(Spool, "save", BUGS["KeyError"])
    await journal.commit_action("token-create", "ci", "created a token")
    assert journal.supervisor.errors["journal.journal"].count == 1
    assert await read(start(path), "admin") == ["ci"]


async def test_an_error_in_a_task_records_no_stop(path, monkeypatch, nursery, contained_errors):
    monkeypatch.setattr(module, "TOUCH_S", 0.02)
    journal = start(path)
    await journal.flush()
    journal.file.touch = BUGS["KeyError"]
    nursery.start_soon(journal.run)
    await until(lambda: journal.supervisor.errors)
    await trio.sleep(0.05)
    assert any("killed" in text for text in await read(start(path), "agent", "text"))


async def test_crash_in_the_millisecond_of_an_earlier_entry_is_recorded(path):
    (started_at,) = await read(start(path), "agent", "at")
    os.utime(path, (started_at + 0.0001,) * 2)
    await trio.sleep(0.005)
    assert any("killed" in text for text in await read(start(path), "agent", "text"))
