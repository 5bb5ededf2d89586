"""A node's state on disk: created at the first start, queued and flushed, and kept after failed writes."""

import logging
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from shoal.node.storage.data_files import KEY_FILE_NAME
from shoal.node.storage.error import StoreError
from shoal.node.storage.key_file import write_key_file
from shoal.node.storage.state import State, open_state
from shoal.node.storage.store import Store
from shoal.node.storage.write_queue import Durability
from shoal.node.storage.writer import RETRY_S
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact, ForgetContact, PersistContact, PersistPresence, PersistReserve
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.swim.own_record import RESERVE_STEP
from shoal.protocol.ulid import MemberId
from tests.node.token_fixture import refuse_commit
from tests.protocol.security.sample import add_key, retire_key, use_key
from tests.support.saving import save_meta, save_seeds


def _contact(number: int, incarnation: int = 1) -> Contact:
    return Contact(MemberId(bytes(15) + bytes((number,))), bytes(32), f"n{number}", Address("10.0.0.1", 7), incarnation)


async def _opened(directory: Path, **settings: Any) -> State:
    state = await open_state(directory, **settings)
    await state.commit_start(state.reserve)
    return state


async def test_first_start_creates_all_files(tmp_path: Path) -> None:
    state = await _opened(tmp_path / "d")
    made = (state.identity.id, state.tokens.list(), state.keyring.cluster_id)
    assert (state.reserve, state.left, list(state.contacts), state.seeds) == (0, False, [], [])
    written = parse_key_file((tmp_path / "d" / KEY_FILE_NAME).read_text())
    assert written.cluster_id == state.keyring.cluster_id
    await state.aclose()
    again = await _opened(tmp_path / "d")
    assert (again.identity.id, again.tokens.list(), again.keyring.cluster_id) == made
    await again.aclose()


async def test_flushed_state_survives_a_kill(tmp_path: Path, nursery: trio.Nursery) -> None:
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.store.writer.run)
    state.put(PersistPresence(True))
    state.put(PersistPresence(False))
    state.put(PersistReserve(9_000_000))
    for contact in (_contact(1), _contact(2), _contact(1, incarnation=5)):
        state.put(PersistContact(contact))
    state.put(ForgetContact(_contact(2).id))
    await save_seeds(state.store, ["a:1", "b:2"])
    await state.flush()
    nursery.cancel_scope.cancel()
    state.store.close()
    with Store.open(tmp_path / "d") as store:
        assert store.load_own().reserve == 9_000_000
        assert store.load_own().left is False
        assert [contact.incarnation for contact in store.load_contacts()] == [5]
        assert store.load_seeds() == ["a:1", "b:2"]


async def test_start_reserves_incarnations_before_sending(tmp_path: Path) -> None:
    state = await open_state(tmp_path / "d")
    await state.commit_start(1_000)
    await state.aclose()
    again = await open_state(tmp_path / "d")
    assert again.reserve == 1_000 + RESERVE_STEP
    await again.aclose()


async def test_close_writes_what_is_queued(tmp_path: Path) -> None:
    state = await _opened(tmp_path / "d")
    state.put(PersistPresence(True))
    await state.aclose()
    again = await _opened(tmp_path / "d")
    assert again.left is True
    await again.aclose()


async def test_failed_write_is_reported_and_retried(
    tmp_path: Path,
    nursery: trio.Nursery,
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.store.writer.run)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        state.put(PersistContact(_contact(1)))
        with pytest.raises(StoreError, match="the disk is full"):
            await state.flush()
        while state.store.failure_count < 3:
            await trio.sleep(1)
        assert state.failure == "cannot save state: state.db cannot be written: the disk is full"
    with caplog.at_level(logging.INFO):
        state.put(PersistContact(_contact(2)))
        while state.failure:
            await trio.sleep(1)
    assert "state is being saved again" in caplog.text
    nursery.cancel_scope.cancel()
    assert {contact.name for contact in state.store.load_contacts()} == {"n1", "n2"}
    with trio.CancelScope(shield=True):
        await state.aclose()


async def test_flush_retries_a_failed_write_immediately(
    tmp_path: Path, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise the client could time out before it gets a response."""
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.store.writer.run)
    monkeypatch.setattr(Store, "_commit", refuse_commit)
    state.put(PersistPresence(True))
    with trio.fail_after(RETRY_S - 1):
        for _ in range(3):
            with pytest.raises(StoreError, match="the disk is full"):
                await state.flush()
    nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_stale", [False, True])
async def test_stale_key_file_is_named_in_the_log(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, is_stale: bool
) -> None:
    key_file = tmp_path / "cluster.key"
    write_key_file(key_file)
    state = await _opened(tmp_path / "d", key_file=key_file)
    former = state.keyring.primary
    if is_stale:
        use_key(state.keyring, add_key(state.keyring, bytes(range(32)), 1_900_000_000_000), 1_900_000_000_001)
        retire_key(state.keyring, former, 1_900_000_000_002)
    state.put_keyring(state.keyring)
    await state.aclose()
    with caplog.at_level(logging.INFO, "shoal"):
        await (await _opened(tmp_path / "d", key_file=key_file)).aclose()
    assert (f"{key_file} ({former.hex()}) is older than this node's" in caplog.text) == is_stale


async def test_key_file_brings_its_keys_and_cluster(tmp_path: Path) -> None:
    """A key file is used at the first start, merged at later ones, and rejected if the node has peers elsewhere."""
    key_file, other = tmp_path / "cluster.key", tmp_path / "other.key"
    write_key_file(key_file)
    write_key_file(other)
    state = await _opened(tmp_path / "d", key_file=key_file)
    assert state.keyring.cluster_id == parse_key_file(key_file.read_text()).cluster_id
    added = add_key(state.keyring, bytes(range(32)), 1_900_000_000_000)
    state.put_keyring(state.keyring)
    state.put(PersistContact(_contact(1)))
    await state.aclose()

    again = await _opened(tmp_path / "d", key_file=key_file)
    assert added in again.keyring.key_ids, "the older file takes nothing away"
    assert added in parse_key_file((tmp_path / "d" / KEY_FILE_NAME).read_text()).key_ids
    await again.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=other)
    once_more = await _opened(tmp_path / "d")
    await once_more.aclose()


async def test_unjoined_cluster_is_abandoned_for_a_key_file(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """A node first started without a key file can be started with one until it has met a member; its old key stays."""
    key_file, other = tmp_path / "cluster.key", tmp_path / "other.key"
    write_key_file(key_file)
    write_key_file(other)
    wanted = parse_key_file(key_file.read_text()).cluster_id
    own_key = tmp_path / "d" / KEY_FILE_NAME
    first = await _opened(tmp_path / "d")
    held = (first.identity.id, [token.id for token in first.tokens.list()])
    first.put(PersistPresence(left=True))
    await first.aclose()
    former = own_key.read_text()

    refused = await open_state(tmp_path / "d", key_file=key_file)
    await refused.aclose()  # as after a port that is in use
    unchanged = await _opened(tmp_path / "d")
    assert (unchanged.keyring.cluster_id, own_key.read_text()) == (first.keyring.cluster_id, former)
    await unchanged.aclose()

    moved = await _opened(tmp_path / "d", key_file=key_file)
    assert (moved.identity.id, [token.id for token in moved.tokens.list()]) == held
    assert (moved.keyring.cluster_id, moved.left) == (wanted, False)
    assert parse_key_file(own_key.read_text()).cluster_id == wanted
    assert (tmp_path / "d" / "cluster.key.gone").read_text() == former
    assert "switching to cluster" in caplog.text
    moved.put(PersistContact(_contact(1)))
    await moved.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=other)


async def test_key_file_copied_over_cluster_key_is_kept_even_if_the_start_fails(tmp_path: Path) -> None:
    await (await _opened(tmp_path / "d")).aclose()
    key_file = tmp_path / "d" / KEY_FILE_NAME
    key_file.unlink()
    write_key_file(key_file)
    given = key_file.read_text()
    refused = await open_state(tmp_path / "d", key_file=key_file)
    await refused.aclose()  # as after a port that is in use
    state = await _opened(tmp_path / "d", key_file=key_file)
    assert state.keyring.cluster_id == parse_key_file(given).cluster_id
    assert key_file.read_text() == given
    await state.aclose()


async def test_wrong_key_files_are_replaced_until_the_node_has_a_peer(tmp_path: Path) -> None:
    directory, exported, held = tmp_path / "d", [], []
    for name in ("wrong", "wrong again", "right"):
        write_key_file(tmp_path / name)
        state = await _opened(directory, key_file=tmp_path / name)
        assert state.keyring.cluster_id == parse_key_file((tmp_path / name).read_text()).cluster_id
        exported.append((directory / KEY_FILE_NAME).read_text())
        held.append((state.identity.id, [token.id for token in state.tokens.list()]))
        await state.save_tags({name: "set"}, [])
        await state.aclose()
    assert held == [held[0]] * 3
    assert len(state.tag_changes) == 3
    assert [(directory / f"cluster.key.{end}").read_text() for end in ("gone", "gone.2")] == exported[:2]


@pytest.mark.parametrize("history", ["lost database", "contact stored by the oldest release"])
async def test_node_that_may_have_had_peers_keeps_its_cluster(tmp_path: Path, history: str) -> None:
    write_key_file(key_file := tmp_path / "other.key")
    state = await _opened(tmp_path / "d")
    state.store.put_contact(_contact(1), 0.0)
    await save_meta(state.store, {"lone": True})
    await state.aclose()
    if history == "lost database":
        state.store.path.unlink()
        await (await _opened(tmp_path / "d")).aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=key_file)


@pytest.mark.parametrize("has_key_file", [False, True])
async def test_joined_cluster_is_never_abandoned(tmp_path: Path, has_key_file: bool) -> None:
    """A node that has met a member stays in its cluster, even if that member has left since."""
    key_file, own = tmp_path / "cluster.key", tmp_path / "own.key"
    write_key_file(key_file)
    write_key_file(own)
    state = await _opened(tmp_path / "d", key_file=own if has_key_file else None)
    state.put(PersistContact(_contact(1)))
    await state.flush()
    state.put(ForgetContact(_contact(1).id))
    await state.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=key_file)


@pytest.mark.parametrize("content", [b"", b"\xff\xfe\x00", b"x" * 100_000, b"shoal-key-file: 1\ncheck: 00\n"])
async def test_bad_key_file_is_rejected_by_name(tmp_path: Path, content: bytes) -> None:
    bad = tmp_path / "bad.key"
    bad.write_bytes(content)
    with pytest.raises(InvalidRequest, match=r"bad\.key"):
        await _opened(tmp_path / "d", key_file=bad)
    state = await _opened(tmp_path / "d")
    await state.aclose()


async def test_data_directory_in_use_is_rejected(tmp_path: Path) -> None:
    state = await _opened(tmp_path / "d")
    with pytest.raises(StoreError, match="in use"):
        await _opened(tmp_path / "d")
    await state.aclose()


async def test_new_age_of_a_contact_gives_no_other_write_an_fsync(tmp_path: Path) -> None:
    state = await _opened(tmp_path / "d")
    for durability in (Durability.POWER_CUT, Durability.CRASH):
        state.put(PersistContact(_contact(1)))
        assert state.store.queue.take().durability is durability
        await state.flush()
    await state.aclose()
