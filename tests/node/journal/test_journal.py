"""The journal on a real file: retention, downtime, and disks that fail."""

import os
import sqlite3
import time
from contextlib import closing, contextmanager
from itertools import pairwise

import pytest
import trio

from shoal.node.config.config import Config
from shoal.node.config.parse import ConfigError
from shoal.node.journal import journal as module
from shoal.node.journal.entry import (
    ADMIN,
    BUDGETS,
    CHECK,
    MEMBER,
    ROUTINE,
    STATE,
    STATE_EVENT,
    Entry,
    Observation,
    Search,
)
from shoal.node.runtime.host import Host
from shoal.simulations.operations import simulate
from tests.node.journal.harness import MIB, add, read, start
from tests.support.polling import until

MONTH_S = 30 * 86_400


@pytest.fixture
def path(tmp_path):
    return tmp_path / "journal.db"


@pytest.mark.slow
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


@pytest.mark.slow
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


async def test_a_producer_that_waits_for_capacity_loses_nothing(path, nursery, monkeypatch):
    for name, value in (("QUEUE_MAX", 8), ("QUEUE_HIGH", 6), ("QUEUE_DUE", 3), ("SPOOLED_MAX", 2), ("BATCH_S", 0)):
        monkeypatch.setattr(module, name, value)
    journal = start(path)
    nursery.start_soon(journal.run)
    for number in range(14):
        add(journal, CHECK, f"c{number}")
        await journal.wait_for_capacity()
    assert len(await read(journal, "check")) == 14


async def test_a_stalled_write_delays_a_producer_only_once(path, autojump_clock, monkeypatch):
    monkeypatch.setattr(module, "QUEUE_HIGH", 1)
    journal = start(path)
    for _ in range(3):
        await journal.wait_for_capacity()
    assert trio.current_time() == module.CAPACITY_WAIT_S


@pytest.mark.slow
async def test_a_full_baseline_stays_bounded_and_reports_nothing_twice(path):
    for _ in range(2):
        journal, began = start(path), time.time()
        for number in range(3_000):
            journal.record(Observation(Entry(CHECK, began, "event", "c" * 200, "text"), str(number), is_late=True))
        await journal.flush()
    assert await read(journal, "check", since=began) == []
    assert path.stat().st_size < MIB / 2


class Clock:
    """The machine's clocks. `passed_s` moves both, and `ahead_s` only the wall clock."""

    passed_s = ahead_s = 0


@pytest.fixture
def clock(monkeypatch):
    clock, real_time = Clock(), time.time
    monkeypatch.setattr(time, "time", lambda: real_time() + clock.passed_s + clock.ahead_s)
    monkeypatch.setattr(Host, "uptime_s", lambda _: clock.passed_s)
    return clock


@pytest.mark.parametrize("offsets", [(0, 0, 0), (MONTH_S, 0, 0), (0, MONTH_S, MONTH_S), (-MONTH_S, 0, 0)])
async def test_expired_entries_are_deleted(path, clock, offsets):
    for name, run_s, clock.ahead_s in zip(("old", "recent", "new"), (700, 2_000, 1_000), offsets, strict=True):
        journal = start(path)
        add(journal, MEMBER, name)
        await journal.flush()
        clock.passed_s += run_s
        add(journal, CHECK, "last")
        await journal.flush()
    clock.ahead_s = 0
    page = await start(path, age_s=2 * MONTH_S).search(Search(["member"], 9))
    assert [entry["name"] for entry in page.entries] == ["new", "recent"]
    assert page.whole_since < time.time() + max(offsets[0], 0) - 3_600


@pytest.mark.parametrize("when", ["running", "starting", "upgrading"])
async def test_a_wrong_clock_deletes_nothing(path, clock, when):
    journal = start(path)
    add(journal, MEMBER, "written")
    await journal.flush()
    add(journal, MEMBER, "queued")
    if when != "running":
        await journal.flush()
    if when == "upgrading":
        with closing(sqlite3.connect(path, isolation_level=None)) as released:
            released.execute("DELETE FROM usage WHERE name = 'clock'")
    for clock.ahead_s in (MONTH_S, MONTH_S, 2 * MONTH_S, -MONTH_S, 0):
        journal = journal if when == "running" else start(path)
        clock.passed_s += 600
        add(journal, CHECK, "meanwhile")
        await journal.flush()
    assert await read(journal, "member") == ["queued", "written"]


async def test_entries_that_expired_during_downtime_are_not_shown(path, clock):
    journal = start(path)
    add(journal, MEMBER, "old")
    await journal.flush()
    clock.passed_s += 3_700
    assert await read(start(path), "member") == []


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


@pytest.mark.slow
@pytest.mark.parametrize(("profile", "period_s"), [("lan", 10), ("wan", 60)])
def test_an_idle_node_marks_the_file_as_often_as_its_crash_entry_says(profile, period_s):
    async def script(cluster):
        (machine,) = cluster.machines
        await trio.sleep(400)  # until the entries of the start have left the spool
        marks = set()
        for _ in range(24):
            await trio.sleep(5)
            marks.add((machine.data_dir / "journal.db").stat().st_mtime)
        assert {round(later - earlier) for earlier, later in pairwise(sorted(marks))} == {period_s}

        crashed_at = machine.host.wall_time()
        await machine.reboot(down_s=100)
        page = await machine.node.history.search(Search(["agent"], 9))
        (down,) = (entry for entry in page.entries if entry["event"] == "agent-down")
        assert 0 <= crashed_at - down["at"] <= period_s
        assert f"within {period_s} s" in down["text"]

    simulate(script, nodes=1, profile=profile)


@pytest.mark.slow
def test_rare_marks_do_not_hide_a_short_suspension():
    async def script(cluster):
        (machine,) = cluster.machines
        await trio.sleep(20)
        await machine.pause()
        await trio.sleep(35)
        machine.resume()
        await trio.sleep(130)
        (down,) = (entry for entry in await machine.journal("kind=agent") if entry["event"] == "agent-down")
        assert "suspended" in down["text"]

    simulate(script, nodes=1, profile="wan")


@pytest.mark.slow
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


async def test_an_older_file_that_cannot_be_written_has_no_states_so_far(path):
    journal = start(path)
    await journal.file.transact(lambda _: None)  # only a write adds the tables for states
    journal.failure = "the disk is full"
    began = time.time()
    page = await journal.search(Search(["service"], 1, with_states=True))
    assert page.states == {}
    assert page.states_at >= began


@pytest.mark.parametrize("name", ["web", "é" * 200], ids=["short", "truncated"])
async def test_a_range_begins_with_the_state_that_a_service_had_then(path, name):
    journal = start(path)
    began = time.time()
    for at, previous, status in ((began + 10, "", "down"), (began + 30, "down", "passing")):
        entry = Entry(STATE, at, STATE_EVENT, name, "", status=status, previous=previous, datacenter="dc1")
        journal.record(Observation(entry))
    await journal.flush()
    page = await journal.search(Search(["service"], 10, since=began + 20, with_states=True))
    (entry,) = page.entries
    assert {name: state for (name, _), state in page.states.items() if name} == {entry["name"]: "down"}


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


@pytest.mark.slow
@pytest.mark.parametrize("count", [1_200, 3_000])
async def test_a_burst_of_observations_shares_one_transaction(path, nursery, mock_clock, count):
    mock_clock.rate = 1
    journal = start(path, size=8 * MIB)
    await journal.flush()
    transactions, transact = [], journal.file.transact
    journal.file.transact = lambda work: transactions.append(work) or transact(work)
    nursery.start_soon(journal.run)
    for number in range(count):
        add(journal, CHECK, f"c{number}")
        if number % 300 == 299:
            mock_clock.jump(0.2)
            await trio.testing.wait_all_tasks_blocked()
    assert not transactions
    mock_clock.jump(module.SPOOL_S)
    await until(lambda: not journal._queue)
    assert len(transactions) == 1
