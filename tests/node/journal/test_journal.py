"""The journal on a real file: retention, downtime, and disks that fail."""

import os
import sqlite3
import time
from contextlib import closing, contextmanager

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.journal import journal as module
from shoal.node.journal.entry import ADMIN, BUDGETS, CHECK, MEMBER, ROUTINE, Entry, Observation, Retention, Search
from shoal.node.journal.file import JournalFile
from shoal.node.journal.journal import Journal
from tests.support.polling import until

MIB = 1 << 20


@pytest.fixture
def path(tmp_path):
    return tmp_path / "journal.db"


def start(path, age_s=3_600, size=MIB):
    return Journal(JournalFile(path, "n1"), "n1", lambda: Retention(age_s, size))


def add(journal, budget, name, age_s=0, **fields):
    journal.record(Observation(Entry(budget, time.time() - age_s, "event", name, "text", **fields)))


async def read(journal, kind, field="name", **search):
    return [entry.get(field) for entry in (await journal.search(Search([kind], 1_000, **search))).entries]


async def test_a_flood_evicts_only_its_own_oldest_entries(path):
    journal = start(path)
    add(journal, MEMBER, "n2")
    add(journal, ADMIN, "key")
    await journal.flush()
    for number in range(3_000):
        add(journal, CHECK, f"c{number}")
        add(journal, ROUTINE, "web")
    assert await read(journal, "member") + await read(journal, "admin", name="key") == ["n2", "key"]
    assert await read(journal, "check", name="c0") + await read(journal, "check", name="c2999") == ["c2999"]
    members, checks = [await journal.search(Search([kind], 1)) for kind in ("member", "check")]
    assert members.whole_since < checks.whole_since


@pytest.mark.parametrize("lines", [0, 4, 8])
async def test_the_file_shrinks_to_its_limit(path, lines):
    journal = start(path, size=8 * MIB)
    for budget in BUDGETS:
        for _ in range(int(budget.share * 6_000 / (lines + 1))):
            add(journal, budget, "x" * 100, evidence=("é" * 500,) * lines)
    await journal.flush()
    assert path.stat().st_size > MIB
    await start(path).flush()
    assert MIB / 2 < path.stat().st_size <= MIB


async def test_a_full_baseline_stays_bounded_and_reports_nothing_twice(path):
    for _ in range(2):
        journal, began = start(path), time.time()
        for number in range(3_000):
            journal.record(Observation(Entry(CHECK, began, "event", "c" * 200, "text"), str(number), is_late=True))
        await journal.flush()
    assert await read(journal, "check", since=began) == []
    assert path.stat().st_size < MIB / 2


async def test_expired_entries_are_deleted(path):
    journal = start(path)
    add(journal, MEMBER, "old", 3_700)
    add(journal, MEMBER, "recent", 3_000)
    await journal.flush()
    assert await read(start(path, age_s=9_000), "member") == ["recent"]


@pytest.mark.parametrize("name", ["a\0b", "a\nb", "\ud800", "Ü" * 400, "%", "'\"\\"], ids=range(6))
async def test_any_name_is_stored_and_found(path, name):
    journal = start(path)
    add(journal, CHECK, name)
    add(journal, CHECK, "other")
    assert await read(journal, "check", "text", name=name) == ["text"]


async def test_a_crash_is_dated_by_the_last_mark_and_overlaps_later_searches(path):
    await start(path).flush()
    died = int(time.time()) - 9_000
    os.utime(path, (died, died))
    journal = start(path)
    (down,) = (await journal.search(Search(["agent"], 9, "n7", died + 8_000, died + 8_001))).entries
    assert (down["event"], down["at"], "crashed" in down["text"]) == ("agent-down", died, True)
    assert await read(journal, "agent", since=time.time() + 1) == []


async def test_an_idle_node_marks_the_file_without_writing_and_records_its_stop(path, monkeypatch):
    monkeypatch.setattr(module, "TOUCH_S", 0.02)
    journal = start(path)
    await journal.flush()
    content = path.read_bytes()
    os.utime(path, (1, 1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(journal.run)
        await until(lambda: path.stat().st_mtime > 1)
        assert path.read_bytes() == content
        add(journal, MEMBER, "last")
        nursery.cancel_scope.cancel()
    journal = start(path)
    assert await read(journal, "member") == ["last"]
    assert any("shutdown" in text for text in await read(journal, "agent", "text"))


async def test_a_suspension_is_downtime(path, monkeypatch):
    monkeypatch.setattr(module, "TOUCH_S", 0.02)
    monkeypatch.setattr(module, "PAUSE_MIN_S", 0.0)
    journal = start(path)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(journal.run)
        await until(path.exists)
        nursery.cancel_scope.cancel()
    assert "agent-down" in await read(journal, "agent", "event")


async def test_a_full_disk_delays_entries_and_an_overflow_leaves_a_gap(path, monkeypatch):
    monkeypatch.setattr(module, "QUEUE_MAX", 200)
    journal = start(path)
    add(journal, MEMBER, "before")
    await journal.flush()
    connect = journal.file._connect

    @contextmanager
    def connect_full():
        with connect() as connection:
            connection.execute("PRAGMA max_page_count = 1")
            yield connection

    journal.file._connect = connect_full
    for _ in range(205):
        add(journal, CHECK, "flapping")
    add(journal, MEMBER, "during")
    assert await read(journal, "member") == ["before"]
    assert "the disk is full" in journal.failure
    journal.file._connect = connect
    await journal.flush()
    assert (journal.failure, journal.failure_count, journal.dropped_count) == ("", 1, 5)
    assert await read(journal, "member") == ["during", "before"]
    assert await read(journal, "agent", "event") == ["journal-gap", "agent-start"]


@pytest.mark.parametrize(
    "damage",
    [
        lambda data: b"x" * len(data),
        lambda data: data[:9_000],
        lambda data: data.replace(b'{"name":"n2"', b'?"name":"n2"'),
        lambda data: data.replace(b'"n2"', b'"\xff2"'),
        lambda data: data.replace(b"member_entries", b"mumble_entries"),
    ],
)
async def test_a_damaged_file_is_set_aside(path, damage):
    journal = start(path)
    add(journal, MEMBER, "n2")
    await journal.flush()
    path.write_bytes(damage(path.read_bytes()))
    journal = start(path)
    assert await read(journal, "member") == []
    add(journal, MEMBER, "n3")
    assert await read(journal, "member") == ["n3"]
    assert "journal-gap" in await read(journal, "agent", "event")
    assert path.with_name("journal.db.damaged").exists()


async def test_a_newer_file_is_left_alone_until_it_is_deleted(path):
    with closing(sqlite3.connect(path)) as connection:
        connection.execute("PRAGMA user_version = 99")
    journal, content = start(path), path.read_bytes()
    await journal.flush()
    assert ("newer version" in journal.failure, path.read_bytes()) == (True, content)
    path.unlink()
    await journal.flush()
    assert (journal.failure, path.stat().st_mode & 0o777) == ("", 0o600)


def test_the_size_setting():
    for size in ("64MiB", "64m", "64 MB", "0.0625G", 64 * MIB):
        assert Config.lan(journal_max_size=size).journal_max_size == 64 * MIB
    for size in ("32", 0, "2GiB", "much", True):
        with pytest.raises(ConfigError, match="1MiB to 1GiB"):
            Config.lan(journal_max_size=size)
