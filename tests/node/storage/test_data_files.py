"""The files beside the database: restored if they are lost, and reported if they cannot be."""

import logging
import os
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from shoal.node.process.periodic import sleep_until_due
from shoal.node.storage import data_files
from shoal.node.storage.data_files import CHECK_INTERVAL_S, KEY_FILE_NAME
from shoal.node.storage.error import StoreError
from shoal.node.storage.file_access import ADMIN_TOKEN_FILE_NAME
from shoal.node.storage.key_file import write_key_file
from shoal.node.storage.secret_file import IDENTITY_FILE_NAME
from shoal.node.storage.state import State, open_state
from shoal.protocol.swim.keys.key_file import parse_key_file


async def _started(directory: Path, **settings: Any) -> State:
    state = await open_state(directory, **settings)
    await state.commit_start(1)
    return state


@pytest.fixture
async def state(tmp_path: Path) -> AsyncIterator[State]:
    """Yield the data directory of a node that has started."""
    state = await _started(tmp_path / "data")
    yield state
    with trio.CancelScope(shield=True):
        await state.aclose()


@pytest.mark.parametrize("name", [IDENTITY_FILE_NAME, KEY_FILE_NAME])
async def test_lost_file_is_rewritten(state: State, name: str, caplog: pytest.LogCaptureFixture) -> None:
    file = state.data_dir / name
    before = file.read_bytes()
    file.unlink()
    await state.files.check()
    assert file.read_bytes() == before
    assert file.stat().st_mode & 0o777 == 0o600
    assert f"{file} was missing" in caplog.text
    assert not state.failure


async def test_damaged_key_file_is_rewritten(state: State) -> None:
    file = state.data_dir / KEY_FILE_NAME
    before = file.read_bytes()
    for damage in (b"", before[:50], b"\xff" * 100):
        file.write_bytes(damage)
        await state.files.check()
        assert file.read_bytes() == before


async def test_key_file_that_an_operator_replaced_stays_and_is_logged_once(
    state: State, caplog: pytest.LogCaptureFixture
) -> None:
    """A `cluster.key` with other keys than the node's stays, and the log says once how the node would use it."""
    file = state.data_dir / KEY_FILE_NAME
    file.unlink()
    write_key_file(file)
    before = file.read_bytes()
    for _ in range(3):
        await state.files.check()
    assert file.read_bytes() == before
    assert caplog.text.count(f"start it with `--key-file {file}` to use them") == 1


async def test_lost_admin_token_is_logged_once(state: State, caplog: pytest.LogCaptureFixture) -> None:
    (state.data_dir / ADMIN_TOKEN_FILE_NAME).unlink()
    for _ in range(3):
        await state.files.check()
    assert caplog.text.count(f"{ADMIN_TOKEN_FILE_NAME} is missing: the token remains valid until the next start") == 1
    assert not (state.data_dir / ADMIN_TOKEN_FILE_NAME).exists()


async def test_revoked_admin_token_is_not_reported_missing(state: State, caplog: pytest.LogCaptureFixture) -> None:
    (admin,) = state.tokens.list()
    await state.tokens.create("other", ["admin"], None)
    await state.tokens.revoke(admin.id)
    await state.files.check()
    assert "is missing" not in caplog.text


async def test_nothing_is_written_to_a_replaced_directory(state: State) -> None:
    state.data_dir.rename(state.data_dir.with_name("moved"))
    state.data_dir.mkdir()
    await state.files.check()
    assert list(state.data_dir.iterdir()) == []
    assert "cannot save state" in state.failure


async def test_read_only_directory_is_reported_until_it_is_writable(
    state: State, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(os, "access", lambda path, mode: False)  # root can write everywhere
        await state.files.check()
        assert "is read-only for this user" in state.failure
    with caplog.at_level(logging.INFO):
        await state.files.check()
    assert not state.failure
    assert "the data directory is intact again" in caplog.text


async def test_file_that_cannot_be_written_is_reported(state: State, monkeypatch: pytest.MonkeyPatch) -> None:
    file = state.data_dir / KEY_FILE_NAME
    file.unlink()

    def refuse(path: Path, data: bytes, **options: bool) -> None:
        raise StoreError(f"{path} cannot be written: the disk is full")

    with monkeypatch.context() as patch:
        patch.setattr(data_files, "write_secret", refuse)
        await state.files.check()
        assert state.failure == f"the data directory needs repair: {file} cannot be written: the disk is full"
    await state.files.check()
    assert not state.failure
    assert file.exists()


async def test_loss_is_noticed_while_nothing_is_written(
    state: State, autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    """A lost file is found within 30 s, even if nothing is written."""
    await sleep_until_due(CHECK_INTERVAL_S)  # the mock clock has jumped while the start waited for its threads
    nursery.start_soon(state.files.run)
    (state.data_dir / IDENTITY_FILE_NAME).unlink()
    await trio.sleep(CHECK_INTERVAL_S - 1)
    assert not (state.data_dir / IDENTITY_FILE_NAME).exists()
    while not (state.data_dir / IDENTITY_FILE_NAME).exists():
        await trio.sleep(1)


# --- at a start -------------------------------------------------------------------------------------


def _lose(file: Path) -> None:
    file.unlink()


def _cut(file: Path) -> None:
    file.write_bytes(b"")


@pytest.mark.parametrize("harm", [_lose, _cut])
async def test_start_writes_a_lost_key_file_again(tmp_path: Path, harm: Callable[[Path], None]) -> None:
    state = await _started(tmp_path)
    await state.aclose()
    before = (tmp_path / KEY_FILE_NAME).read_bytes()
    harm(tmp_path / KEY_FILE_NAME)
    state = await _started(tmp_path)
    assert (tmp_path / KEY_FILE_NAME).read_bytes() == before
    await state.aclose()


async def test_start_keeps_a_key_file_with_unknown_keys(tmp_path: Path) -> None:
    state = await _started(tmp_path)
    await state.aclose()
    (tmp_path / KEY_FILE_NAME).unlink()
    write_key_file(tmp_path / KEY_FILE_NAME)
    other = (tmp_path / KEY_FILE_NAME).read_bytes()
    state = await _started(tmp_path)
    assert (tmp_path / KEY_FILE_NAME).read_bytes() == other
    await state.aclose()


async def test_key_file_is_replaced_when_the_node_changes_clusters(tmp_path: Path) -> None:
    state = await _started(tmp_path / "data")
    await state.aclose()
    state.store.path.unlink()
    write_key_file(tmp_path / "other.key")
    state = await _started(tmp_path / "data", key_file=tmp_path / "other.key")
    assert (tmp_path / "data" / KEY_FILE_NAME).read_text() == (tmp_path / "other.key").read_text()
    await state.aclose()


async def test_lost_identity_is_logged_at_the_start(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    state = await _started(tmp_path)
    await state.aclose()
    assert "is starting as a new member" not in caplog.text
    (tmp_path / IDENTITY_FILE_NAME).unlink()
    again = await _started(tmp_path)
    assert again.identity.id != state.identity.id
    assert "is starting as a new member" in caplog.text
    await again.aclose()


async def test_lost_database_leaves_the_node_in_its_cluster(tmp_path: Path) -> None:
    """After a damaged database was moved away, identity, admin token and cluster are read from the files."""
    state = await _started(tmp_path)
    before = (state.identity.id, state.keyring.cluster_id, state.tokens.list()[0].id)
    await state.aclose()
    state.store.path.unlink()
    state = await _started(tmp_path)
    assert (state.identity.id, state.keyring.cluster_id, state.tokens.list()[0].id) == before
    assert parse_key_file((tmp_path / KEY_FILE_NAME).read_text()).cluster_id == before[1]
    await state.aclose()
