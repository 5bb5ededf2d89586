"""A snapshot has what SQLite would read, and is consistent whatever a writer does during the copy."""

import errno
import os
import shutil
import sqlite3
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random

import pytest

from shoal.node.storage import snapshot
from shoal.node.storage.backup import write_backup
from shoal.node.storage.error import StoreError
from shoal.node.storage.schema import connect
from shoal.node.storage.snapshot import load_snapshot
from shoal.node.storage.state import open_state
from shoal.node.storage.store import Store
from tests.shoal.embedding.forking import child
from tests.support.saving import save_seeds

ROW_COUNT = 200


@pytest.fixture
def path(tmp_path):
    return tmp_path / "live.db"


@pytest.fixture
def writer(path):
    """Return a connection to a database whose rows all have the same version, and span many pages."""
    with closing(connect(path)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        connection.execute("CREATE TABLE rows (version, padding)")
        connection.executemany("INSERT INTO rows VALUES (0, zeroblob(2000))", [()] * ROW_COUNT)
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        yield connection


def update(writer):
    writer.execute("UPDATE rows SET version = version + 1")


def versions(connection):
    with closing(connection):
        assert connection.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return connection.execute("SELECT version, count(*) FROM rows GROUP BY version").fetchall()


def during_copy(monkeypatch, action, times=1):
    """Run an action after the first chunk of the main file has been read, in so many attempts."""
    read_chunks = snapshot._read_chunks
    actions = [action] * times

    def interrupted(path):
        chunks = read_chunks(path)
        yield next(chunks)
        if actions:
            actions.pop()()
        yield from chunks

    monkeypatch.setattr(snapshot, "_read_chunks", interrupted)


@pytest.mark.parametrize("has_log", [False, True])
@pytest.mark.parametrize("checkpoint", ["PASSIVE", "TRUNCATE"])
@pytest.mark.parametrize("resets_log", [False, True])
def test_checkpoint_during_the_copy(path, writer, monkeypatch, has_log, checkpoint, resets_log):
    def write():
        update(writer)
        writer.execute(f"PRAGMA wal_checkpoint({checkpoint})")
        if resets_log:
            writer.execute("CREATE TABLE other (x)")

    if has_log:
        update(writer)
    os.utime(path, (0, 0))
    during_copy(monkeypatch, write)
    assert versions(load_snapshot(path)) == [(1 + has_log, ROW_COUNT)]


def test_copy_gives_up_if_the_log_is_always_reset(path, writer, monkeypatch):
    def reset():
        writer.execute("PRAGMA wal_checkpoint(PASSIVE)")
        writer.execute("INSERT INTO rows VALUES (0, '')")

    during_copy(monkeypatch, reset, snapshot.ATTEMPTS_MAX)
    with pytest.raises(StoreError, match="try again"):
        load_snapshot(path)


def test_uncommitted_pages_in_the_log_are_ignored(path, writer):
    writer.execute("PRAGMA cache_size = 5")
    writer.execute("BEGIN")
    update(writer)
    assert Path(f"{path}-wal").stat().st_size
    assert versions(load_snapshot(path)) == [(0, ROW_COUNT)]


@pytest.mark.parametrize("seed", range(12))
def test_torn_log_is_read_as_by_sqlite(tmp_path, path, writer, seed):
    rng = Random(seed)
    for version in range(1, 6):
        writer.execute("UPDATE rows SET version = ? WHERE rowid % 20 = ?", (version, version))
    writer.execute("DELETE FROM rows WHERE rowid > 20")
    writer.execute("VACUUM")
    log = bytearray(Path(f"{path}-wal").read_bytes())
    offset = rng.randrange(len(log)) if seed > 3 else (0, 9, 17, 40)[seed]
    if seed % 3:
        log[offset] ^= 1
    elif seed < 9:
        del log[offset:]
    copy = shutil.copy(path, tmp_path / "copy.db")
    (tmp_path / "copy.db-wal").write_bytes(log)
    assert versions(load_snapshot(copy)) == versions(sqlite3.connect(copy))


@pytest.mark.parametrize("name_count", [0, 1] if hasattr(os, "O_TMPFILE") else [1])
def test_copy_has_a_name_only_while_apples_sqlite_needs_one(tmp_path, path, writer, monkeypatch, name_count):
    if name_count:
        monkeypatch.delattr(os, "O_TMPFILE", raising=False)  # as on macOS
    (tmp_path / "copies").mkdir()
    with snapshot.open_snapshot(path, tmp_path / "copies"):
        assert len(list((tmp_path / "copies").iterdir())) == 2 * name_count  # the pages, and the rows
    assert not list((tmp_path / "copies").iterdir())


def test_copy_keeps_its_name_on_a_shared_folder(tmp_path, path, writer, monkeypatch):
    """9p has no unnamed files, and fails to truncate a file that was unlinked."""
    real_open, real_copy = os.open, snapshot._copy_database

    def open_named(name, flags, *args, **kwargs):
        if hasattr(os, "O_TMPFILE") and flags & os.O_TMPFILE == os.O_TMPFILE:
            raise OSError(errno.EOPNOTSUPP, "Operation not supported")
        return real_open(name, flags, *args, **kwargs)

    def copy_to_named(source, copy):
        if not os.fstat(copy.fileno()).st_nlink:
            raise FileNotFoundError(errno.ENOENT, "No such file or directory")
        real_copy(source, copy)

    update(writer)
    monkeypatch.setattr(os, "open", open_named)
    monkeypatch.setattr(snapshot, "_copy_database", copy_to_named)
    (tmp_path / "copies").mkdir()
    with snapshot.open_snapshot(path, tmp_path / "copies") as (_, connection):
        assert versions(connection) == versions(writer)
    assert not list((tmp_path / "copies").iterdir())


def test_snapshot_without_deserialize(path, writer, monkeypatch):
    class Minimal(sqlite3.Connection):
        deserialize = None

    update(writer)
    monkeypatch.setattr(sqlite3, "connect", partial(sqlite3.connect, factory=Minimal))
    assert versions(load_snapshot(path)) == [(1, ROW_COUNT)]


async def test_damaged_database_does_not_replace_a_backup(tmp_path):
    state = await open_state(tmp_path / "data")
    await state.commit_start(state.reserve)
    await state.aclose()
    write_backup(tmp_path / "data", tmp_path / "file")
    earlier = (tmp_path / "file").read_bytes()
    with state.store.path.open("r+b") as file:
        file.seek(4096)
        file.write(b"x" * 4096)
    with pytest.raises(StoreError, match=r"state\.db is damaged"):
        write_backup(tmp_path / "data", tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == earlier


@pytest.mark.end_to_end
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
async def test_forked_child_keeps_a_log_that_it_need_not_checkpoint(tmp_path):
    with Store.open(tmp_path) as store:
        await save_seeds(store, ["a:1"])
        await store.checkpoint()
        with child():
            pass
        assert (tmp_path / "state.db-wal").exists()
