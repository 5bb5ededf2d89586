"""Deleted secrets leave the data directory and its backups, whatever the defaults of SQLite's build."""

import gzip
import re
import shutil
import sqlite3
import tarfile
from contextlib import closing
from random import Random

import pytest

from shoal.agent.handlers.webhook_file import QueueFile
from shoal.node.journal.file import JournalFile
from shoal.node.storage import erase
from shoal.node.storage.backup import restore_backup, write_backup
from shoal.node.storage.database import ERASE_BURST
from shoal.node.storage.rows import CHECKS
from shoal.node.storage.state import open_state
from tests.support.disks import small_disk


def secret(number):
    return b"<password %d>" % number


def secrets_in(data):
    return {int(number) for number in re.findall(rb"<password (\d+)>", data)}


def secrets_under(directory):
    return set().union(*(secrets_in(file.read_bytes()) for file in directory.iterdir()))


async def start(directory):
    state = await open_state(directory)
    await state.commit_start(state.reserve + 1)
    return state.store


async def register(store, numbers):
    for number in numbers:
        random = Random(number)
        definition = b"x" * random.randrange(150, 300) + secret(number) + b"y" * 100
        store.queue.put((CHECKS, check_id(number)), (definition, ""))
    await store.flush()


def check_id(number):
    return str(Random(number).random())


async def deregister(store, numbers):
    for number in numbers:
        store.queue.put((CHECKS, check_id(number)), None)
    await store.flush()


def delete_without_erasing(path, *statements):
    """Do what 0.12.0 did on conda-forge's SQLite."""
    with closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA secure_delete = OFF")
        for statement in statements:
            connection.execute(statement)


async def run_earlier_release(directory):
    """Leave a directory with the checks 0 and 1, and the remains of others."""
    with await start(directory) as store:
        await register(store, range(50))
    delete_without_erasing(
        directory / "state.db",
        "UPDATE meta SET value = value + 1000 WHERE key = 'reserve'",
        f"DELETE FROM checks WHERE id NOT IN ('{check_id(0)}', '{check_id(1)}')",
    )
    assert secrets_under(directory) > {0, 1}


async def test_a_deregistered_check_leaves_a_running_node_at_once(tmp_path):
    with await start(tmp_path) as store:
        await register(store, range(20))
        for number in range(19):
            await deregister(store, [number])
            assert secrets_under(tmp_path) == set(range(number + 1, 20))


PUTS = {
    "check": lambda store, value: store.queue.put((CHECKS, "web"), (value, "")),
    "keyring": lambda store, value: store.put_keyring(value),
    "join token": lambda store, value: store.put_meta("join_token:1", value),
}


@pytest.mark.parametrize("put", PUTS.values(), ids=PUTS)
async def test_a_replaced_secret_is_erased(tmp_path, put):
    with await start(tmp_path) as store:
        for value in (bytes(5000) + secret(0), secret(1)):
            put(store, value)
            await store.flush()
        assert secrets_under(tmp_path) == {1}


@pytest.mark.slow
async def test_no_copy_stays_where_sqlite_has_moved_a_row(tmp_path):
    gone = Random(1).sample(range(6000), 4500)
    with await start(tmp_path) as store:
        await register(store, range(6000))
        await deregister(store, gone)
        assert secrets_under(tmp_path) == set(range(6000)) - set(gone)


@pytest.mark.parametrize("ending", ["periodic check", "stop", "crash"])
async def test_a_secret_that_a_burst_has_left_is_erased_later(tmp_path, mock_clock, ending):
    count = ERASE_BURST + 3
    with await start(directory := tmp_path / "data") as store:
        await register(store, range(count))
        for number in range(1, count):
            await deregister(store, [number])
        assert secrets_under(directory) > {0}
        if ending == "periodic check":
            mock_clock.jump(30)
            await store.check()
        elif ending == "stop":
            store.close()
        else:
            with await start(directory := shutil.copytree(directory, tmp_path / "crashed")) as restarted:
                await restarted.check()
                assert secrets_under(directory) == {0}
        assert secrets_under(directory) == {0}


async def test_what_an_earlier_release_left_is_erased_once_after_each_upgrade(tmp_path, monkeypatch):
    rewrites = []
    rewrite = erase.rewrite
    monkeypatch.setattr(erase, "rewrite", lambda connection: rewrites.append(rewrite(connection)))
    for upgrades in (1, 2):
        await run_earlier_release(tmp_path)
        for _ in range(2):
            with await start(tmp_path):
                assert secrets_under(tmp_path) == {0, 1}
        assert len(rewrites) == upgrades


async def test_a_failed_rewrite_does_not_stop_the_node_and_is_repeated(tmp_path, monkeypatch, caplog):
    def fail(connection):
        raise sqlite3.OperationalError("database or disk is full")

    await run_earlier_release(tmp_path)
    with monkeypatch.context() as patch:
        patch.setattr(erase, "rewrite", fail)
        (await start(tmp_path)).close()
    assert "disk is full" in caplog.text
    with await start(tmp_path):
        assert secrets_under(tmp_path) == {0, 1}


async def test_a_backup_of_an_earlier_releases_directory_has_no_deleted_secret(tmp_path):
    await run_earlier_release(tmp_path / "data")
    write_backup(tmp_path / "data", backup := tmp_path / "backup")
    assert secrets_in(gzip.decompress(backup.read_bytes())) == {0, 1}


async def test_restoring_an_earlier_releases_backup_drops_its_deleted_secrets(tmp_path):
    await run_earlier_release(tmp_path / "data")
    with tarfile.open(backup := tmp_path / "backup", "w:gz") as archive:
        for name in ("state.db", "identity.key"):
            archive.add(tmp_path / "data" / name, name)
    backup.chmod(0o600)
    restore_backup(backup, tmp_path / "restored")
    assert secrets_under(tmp_path / "restored") == {0, 1}


def test_a_webhooks_queue_is_erased(tmp_path):
    delete_without_erasing(
        path := tmp_path / "queue.db",
        "CREATE TABLE entries (position INTEGER PRIMARY KEY, id TEXT UNIQUE, body BLOB NOT NULL)",
        *(f"INSERT INTO entries VALUES (NULL, '{n}', x'{(bytes(500) + secret(n)).hex()}')" for n in range(20)),
        "DELETE FROM entries WHERE id NOT IN ('0', '1')",
    )
    queue = QueueFile(path)
    assert list(queue.read()) == ["0", "1"]
    assert secrets_under(tmp_path) == {0, 1}
    queue.write({"1": None})
    queue.close()
    delete_without_erasing(path, "PRAGMA wal_checkpoint")
    assert secrets_under(tmp_path) == {0}


async def test_the_journal_is_erased(tmp_path):
    def insert(number):
        return f"INSERT INTO baseline VALUES ({number}, 0, 0, '{'x' * 100}{secret(number).decode()}')"

    path = tmp_path / "journal.db"
    await JournalFile(path, "n1").transact(lambda tables: tables.set_run(None))
    delete_without_erasing(
        path, "PRAGMA application_id = 0", *map(insert, range(10)), "DELETE FROM baseline WHERE id > 1"
    )
    journal = JournalFile(path, "n1")
    await journal.transact(lambda tables: tables.set_run(1.0))
    assert secrets_under(tmp_path) == {0, 1}
    await journal.transact(lambda tables: tables._execute("DELETE FROM baseline WHERE id = 1"))
    assert secrets_under(tmp_path) == {0}


async def test_a_slow_commit_does_not_keep_its_caller_waiting_for_the_erasing(tmp_path, mock_clock, monkeypatch):
    with await start(tmp_path) as store:
        await register(store, range(2))
        transact = store._transact
        monkeypatch.setattr(store, "_transact", lambda batch: (transact(batch), mock_clock.jump(2)))
        await deregister(store, [1])
        assert secrets_under(tmp_path) == {0, 1}
        await store.check()
        assert secrets_under(tmp_path) == {0}


@pytest.mark.slow
async def test_an_upgrade_on_a_full_disk_keeps_every_row_and_erases_later(tmp_path):
    with small_disk(tmp_path) as disk:
        await run_earlier_release(directory := disk.path / "data")
        (spare := disk.path / "spare").write_bytes(bytes(40_000))  # enough for the start, but not for a rewrite
        disk.fill()
        spare.unlink()
        with await start(directory) as store:
            assert len(store.read("SELECT * FROM checks")) == 2
        assert secrets_under(directory) > {0, 1}
        disk.free()
        with await start(directory):
            assert secrets_under(directory) == {0, 1}
