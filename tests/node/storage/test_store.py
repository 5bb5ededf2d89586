"""The store: what it keeps, in which order, within which bounds, and after disk errors."""

import os
import sqlite3
import threading
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio

from shoal.node.storage import schema
from shoal.node.storage import store as store_module
from shoal.node.storage.database import DATABASE_NAME
from shoal.node.storage.error import StoreError
from shoal.node.storage.rows import CONTACTS
from shoal.node.storage.store import ADDRESSES_MAX, OwnState, Store, StoredToken
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact, RevocationMerged
from shoal.protocol.ulid import MemberId
from shoal.protocol.wire.statement import Revocation
from tests.node.token_fixture import refuse_commit
from tests.support.saving import save_meta, save_seeds


@pytest.fixture
def store(tmp_path: Path) -> Iterator[Store]:
    """Open a store in a new directory."""
    with Store.open(tmp_path / "data") as opened:
        yield opened


def _id(number: int) -> MemberId:
    return MemberId(number.to_bytes(16, "big"))


async def _save_contacts(store, kept, forgotten=()):
    for contact, seen_at in kept:
        store.put_contact(contact, seen_at)
    for id in forgotten:
        store.forget_contact(id)
    await store.flush()


def _contact(number: int, incarnation: int = 1) -> Contact:
    address = Address("10.0.0.1" if number % 2 else "fd00::1", 1000 + number)
    return Contact(_id(number), bytes([number % 256]) * 32, f"n{number}", address, incarnation)


def _reopened(store: Store) -> Store:
    store.close()
    return Store.open(store.path.parent)


async def test_all_state_round_trips(store: Store) -> None:
    token = StoredToken(b"h" * 32, "ci", ("peers.read", "admin"), 5.0, 9.0)
    await save_meta(store, {"reserve": 2**62})
    await save_meta(store, {"left": True})
    await store.wait_saved(store.put_keyring(b"old"))
    await store.wait_saved(store.put_keyring(b"keyring"))
    await _save_contacts(store, [(_contact(1), 20.0), (_contact(2), 10.0), (_contact(3), 30.0)], [_id(3), _id(9)])
    await _save_contacts(store, [(_contact(1, 7), 5.0)])
    await save_seeds(store, ["b:1", "a:2", "b:1"])
    await store.wait_saved(store.put_display_name(_id(1), "Fisch \N{FISH}"))
    await store.wait_saved(store.put_display_name(_id(2), "gone"))
    await store.wait_saved(store.put_display_name(_id(2), ""))
    store.put_token(token.hash, token)
    await store.wait_saved(store.put_token(b"i" * 32, StoredToken(b"i" * 32, "", (), 6.0)))
    store.put_token_use(token, 8.0)
    store.put_token(b"i" * 32, None)

    with _reopened(store) as again:
        assert again.load_own() == OwnState(2**62, True)
        assert again.load_keyring() == b"keyring"
        assert again.load_contacts() == [_contact(1, 7), _contact(2)]
        assert again.load_seeds() == ["b:1", "a:2", "b:1"]
        assert again.load_display_names() == {_id(1): "Fisch \N{FISH}"}
        assert again.load_tokens() == [StoredToken(b"h" * 32, "ci", ("peers.read", "admin"), 5.0, 9.0, 8.0)]


def test_new_store_is_empty(store: Store) -> None:
    assert store.load_own() == OwnState(0, False)
    assert store.load_keyring() is None
    assert not any((store.load_contacts(), store.load_seeds(), store.load_revocations(), store.load_tokens()))
    assert store.load_display_names() == {}


def test_store_files_are_private_regardless_of_umask(store: Store) -> None:
    directory = store.path.parent
    assert directory.stat().st_mode & 0o777 == 0o700
    assert {file.name: file.stat().st_mode & 0o777 for file in directory.iterdir()} == dict.fromkeys(
        ("lock", DATABASE_NAME, DATABASE_NAME + "-wal"), 0o600
    )


async def test_store_batches_writes_in_order_off_the_trio_thread(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    trio_thread = threading.get_ident()
    written: list[int] = []
    commit = store._commit

    def counted(batch: Any) -> None:
        assert threading.get_ident() != trio_thread
        written.append(sum(table is CONTACTS for table, _ in batch.entries))
        commit(batch)

    monkeypatch.setattr(store, "_commit", counted)
    async with trio.open_nursery() as nursery:
        for number in range(50):
            nursery.start_soon(_save_contacts, store, [(_contact(number), float(number))])
    assert sum(written) == 50
    assert len(written) <= 2
    assert store.load_contacts() == [_contact(number) for number in range(50)]


async def test_revocation_is_stored_with_the_membership_duration(store: Store) -> None:
    revocation = Revocation(raw=b"six", issuer=_id(1), issuer_key=b"k" * 32, subject=_id(2), version=6, revoked=True)
    await store.wait_saved(store.put_revocation(_id(2), RevocationMerged(revocation, 90.5)))
    assert (store.load_revocations(), store.load_former_members()) == ([b"six"], {_id(2): 90.5})
    store.put_revocation(_id(2), None)
    store.put_revocation(_id(3), None)
    await store.flush()
    assert (store.load_revocations(), store.load_former_members()) == ([], {})


async def test_canceled_wait_still_has_its_change_written(store: Store) -> None:
    with trio.CancelScope() as scope:
        scope.cancel()
        await save_meta(store, {"reserve": 5})
    assert scope.cancelled_caught
    await store.writer.wait_idle()
    assert store.load_own().reserve == 5


async def test_canceled_save_returns_so_that_its_change_takes_effect(store: Store) -> None:
    with trio.CancelScope() as scope:
        scope.cancel()
        await save_seeds(store, ["a:1"])
    assert not scope.cancelled_caught
    assert store.load_seeds() == ["a:1"]


async def test_save_on_a_full_disk_fails_atomically_and_later_saves_succeed(store: Store) -> None:
    await save_seeds(store, ["kept:1"])
    connection = store._connection
    pages = connection.execute("PRAGMA page_count").fetchone()[0]
    connection.execute(f"PRAGMA max_page_count = {pages}")
    with pytest.raises(StoreError, match="cannot be written: the disk is full"):
        await save_seeds(store, ["x" * 9000, "y" * 9000])
    connection.execute("PRAGMA max_page_count = 1000000")
    assert store.load_seeds() == ["kept:1"]
    await save_seeds(store, ["new:1"])
    assert store.load_seeds() == ["new:1"]


async def test_unstorable_value_fails_its_commit_and_no_later_one(store: Store) -> None:
    with pytest.raises(OverflowError):
        await store.save(partial(store.put_meta, "reserve"), 2**70, former=lambda: 7)
    await store.flush()
    assert store.load_own().reserve == 7


async def test_store_keeps_the_longest_known_contacts(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CONTACTS_MAX", 2)
    known = [replace(_contact(number), member_s=3_600.0) for number in (1, 2)]
    await _save_contacts(store, [(known[1], 2.0), (known[0], 1.0), *((_contact(n), 10.0 + n) for n in range(3, 9))])
    assert store.load_contacts() == known


async def test_surplus_contacts_are_deleted(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    await _save_contacts(store, [(_contact(number), float(number)) for number in range(10)])
    with monkeypatch.context() as patch:
        patch.setattr(store_module, "CONTACTS_MAX", 4)
        store.forget_surplus_contacts()
    await store.flush()
    assert [contact.id for contact in store.load_contacts()] == [_id(number) for number in range(6, 10)]


def test_invalid_values_are_not_queued(store: Store) -> None:
    with pytest.raises(InvalidRequest):
        store.put_token(b"a" * 32, StoredToken(b"a" * 32, "b", ("two words",), 1.0))
    with pytest.raises(InvalidRequest):
        store.put_seeds(["a:1"] * (ADDRESSES_MAX + 1))
    assert not store.queue


async def test_failed_saves_cannot_grow_the_queue_without_limit(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("shoal.node.storage.database.QUEUED_MAX", 5)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        for number in range(20):
            with pytest.raises(StoreError, match="the disk is full"):
                await store.save(partial(store.put_display_name, _id(number)), "name", former=lambda: "")
    assert len(store.queue) == 5
    await store.check()
    await save_seeds(store, ["a:1"])
    assert store.load_display_names() == {}


async def test_closed_store_raises_and_close_is_idempotent(store: Store) -> None:
    store.close()
    store.close()
    with pytest.raises(StoreError, match="is closed"):
        await save_meta(store, {"reserve": 1})
    with pytest.raises(StoreError, match="is closed"):
        store.load_seeds()


def test_close_writes_the_queue(store: Store) -> None:
    store.put_meta("reserve", 7)
    store.close()
    with Store.open(store.path.parent) as again:
        assert again.load_own().reserve == 7


def test_store_admits_one_agent(store: Store) -> None:
    """A second agent is rejected with the process id of the first, and admitted after its close."""
    directory = store.path.parent
    with pytest.raises(
        StoreError, match=rf"in use by another agent \(process {os.getpid()}\): .*--data-dir.*is_temporary"
    ):
        Store.open(directory)
    store.close()
    Store.open(directory).close()


def test_store_of_a_newer_version_is_not_touched(store: Store) -> None:
    store.close()
    with sqlite3.connect(store.path) as connection:
        connection.execute("PRAGMA user_version = 99")
    for _ in range(2):
        with pytest.raises(StoreError, match="newer version"):
            Store.open(store.path.parent)


def test_store_of_another_program_is_not_touched(tmp_path: Path) -> None:
    with sqlite3.connect(tmp_path / DATABASE_NAME) as connection:
        connection.execute("CREATE TABLE theirs (x)")
    connection.close()
    before = (tmp_path / DATABASE_NAME).read_bytes()
    with pytest.raises(StoreError, match="another program's database"):
        Store.open(tmp_path)
    assert (tmp_path / DATABASE_NAME).read_bytes() == before


@pytest.mark.parametrize("version", [1, 2])
async def test_store_migrates_from_each_version(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, version: int) -> None:
    every = schema.MIGRATIONS
    monkeypatch.setattr(schema, "MIGRATIONS", every[:version])
    with Store.open(tmp_path) as old:
        await save_meta(old, {"reserve": 3})
    monkeypatch.setattr(schema, "MIGRATIONS", every)
    added = (*schema.MIGRATIONS, ("CREATE TABLE later (x)", "INSERT INTO later VALUES (1)"))
    monkeypatch.setattr(schema, "MIGRATIONS", added)
    for _ in range(2):
        with Store.open(tmp_path) as new:
            assert new.load_own().reserve == 3
            assert new.read("SELECT count(*) FROM later") == [(1,)]
            assert new.read("PRAGMA user_version") == [(len(added),)]
            assert new.load_revocations() == []


def test_store_failed_migration_changes_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Store.open(tmp_path).close()
    held = schema.MIGRATIONS
    monkeypatch.setattr(schema, "MIGRATIONS", (*held, ("CREATE TABLE later (x)", "no SQL")))
    with pytest.raises(StoreError):
        Store.open(tmp_path)
    monkeypatch.setattr(schema, "MIGRATIONS", held)
    with Store.open(tmp_path) as store:
        assert store.read("SELECT name FROM sqlite_master WHERE name = 'later'") == []


async def test_queued_changes_survive_a_failed_save_and_precede_the_next(store, monkeypatch):
    store.put_meta("reserve", 1)
    store.put_meta("left", True)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        with pytest.raises(StoreError):
            await save_seeds(store, ["lost:1"])
        with pytest.raises(StoreError):
            await store.flush()
    await save_meta(store, {"reserve": 2})
    await store.flush()
    assert (store.load_own(), store.load_seeds()) == (OwnState(2, True), [])
