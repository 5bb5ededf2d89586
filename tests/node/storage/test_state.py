"""A node's state on disk: created at the first start, queued and flushed, and kept after failed writes."""

import logging
from pathlib import Path
from typing import Any

import pytest
import trio
from trio.testing import MockClock

from shoal.node.storage.data_files import KEY_FILE_NAME, RETRY_S
from shoal.node.storage.error import StoreError
from shoal.node.storage.key_file import write_key_file
from shoal.node.storage.state import State, open_state
from shoal.node.storage.store import Store
from shoal.protocol.address import Address
from shoal.protocol.error import InvalidRequest
from shoal.protocol.swim.effects import Contact, ForgetContact, PersistContact, PersistPresence, PersistReserve
from shoal.protocol.swim.keys.key_file import parse_key_file
from shoal.protocol.swim.own_record import RESERVE_STEP
from shoal.protocol.ulid import MemberId
from tests.node.token_fixture import refuse_commit
from tests.protocol.security.sample import add_key, retire_key, use_key


def _contact(number: int, incarnation: int = 1) -> Contact:
    return Contact(MemberId(bytes(15) + bytes((number,))), bytes(32), f"n{number}", Address("10.0.0.1", 7), incarnation)


async def _opened(directory: Path, **settings: Any) -> State:
    state = await open_state(directory, **settings)
    await state.commit_start(state.reserve)
    return state


async def test_first_start_creates_all_files(tmp_path: Path) -> None:
    """The first start creates identity, token, keyring and key file, and the second finds them."""
    state = await _opened(tmp_path / "d")
    made = (state.identity.id, state.tokens.list(), state.keyring.cluster_id)
    assert (state.reserve, state.left, list(state.contacts), state.seeds) == (0, False, [], [])
    written = parse_key_file((tmp_path / "d" / KEY_FILE_NAME).read_text())
    assert written.cluster_id == state.keyring.cluster_id
    await state.aclose()
    again = await _opened(tmp_path / "d")
    assert (again.identity.id, again.tokens.list(), again.keyring.cluster_id) == made
    await again.aclose()


async def test_flushed_state_is_there_after_a_kill(tmp_path: Path, nursery: trio.Nursery) -> None:
    """What `flush` returned for is there after a kill, with the newer of two effects on one subject."""
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.run)
    state.put(PersistPresence(True))
    state.put(PersistPresence(False))
    state.put(PersistReserve(9_000_000))
    for contact in (_contact(1), _contact(2), _contact(1, incarnation=5)):
        state.put(PersistContact(contact))
    state.put(ForgetContact(_contact(2).id))
    await state.store.save_seeds(["a:1", "b:2"])
    await state.flush()
    nursery.cancel_scope.cancel()
    state.store.close()
    with Store.open(tmp_path / "d") as store:
        assert store.load_own().reserve == 9_000_000
        assert store.load_own().left is False
        assert [contact.incarnation for contact in store.load_contacts()] == [5]
        assert store.load_seeds() == ["a:1", "b:2"]


async def test_reserve_lies_a_step_ahead(tmp_path: Path) -> None:
    """A start reserves the incarnations that it may use before anything is sent."""
    state = await open_state(tmp_path / "d")
    await state.commit_start(1_000)
    await state.aclose()
    again = await open_state(tmp_path / "d")
    assert again.reserve == 1_000 + RESERVE_STEP
    await again.aclose()


async def test_close_writes_what_is_queued(tmp_path: Path) -> None:
    """A close without a flush writes what is queued."""
    state = await _opened(tmp_path / "d")
    state.put(PersistPresence(True))
    await state.aclose()
    again = await _opened(tmp_path / "d")
    assert again.left is True
    await again.aclose()


async def test_failed_write_is_reported_and_repeated(
    tmp_path: Path,
    nursery: trio.Nursery,
    autojump_clock: MockClock,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """After a full disk `flush` raises an error, and the queue is written later."""
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.run)
    with monkeypatch.context() as broken:
        broken.setattr(Store, "_commit", refuse_commit)
        state.put(PersistContact(_contact(1)))
        with pytest.raises(StoreError, match="the disk is full"):
            await state.flush()
        while state.store.failure_count < 3:
            await trio.sleep(1)
        assert state.failure == "state cannot be stored: state.db cannot be written: the disk is full"
    with caplog.at_level(logging.INFO):
        state.put(PersistContact(_contact(2)))
        while state.failure:
            await trio.sleep(1)
    assert "state is stored again" in caplog.text
    nursery.cancel_scope.cancel()
    assert {contact.name for contact in state.store.load_contacts()} == {"n1", "n2"}
    with trio.CancelScope(shield=True):
        await state.aclose()


async def test_flush_does_not_wait_for_the_next_repetition(
    tmp_path: Path, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    """While writes fail each `flush` has one made at once, so that a request is answered before its client gives up."""
    state = await _opened(tmp_path / "d")
    nursery.start_soon(state.run)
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
    """An operator who expects the file to take effect reads why it does not."""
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
    """A key file is used at the first start, merged at later ones, and refused if it is of another cluster."""
    key_file, other = tmp_path / "cluster.key", tmp_path / "other.key"
    write_key_file(key_file)
    write_key_file(other)
    state = await _opened(tmp_path / "d", key_file=key_file)
    assert state.keyring.cluster_id == parse_key_file(key_file.read_text()).cluster_id
    added = add_key(state.keyring, bytes(range(32)), 1_900_000_000_000)
    state.put_keyring(state.keyring)
    await state.aclose()

    again = await _opened(tmp_path / "d", key_file=key_file)
    assert added in again.keyring.key_ids, "the older file takes nothing away"
    assert added in parse_key_file((tmp_path / "d" / KEY_FILE_NAME).read_text()).key_ids
    await again.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=other)
    once_more = await _opened(tmp_path / "d")
    await once_more.aclose()


async def test_cluster_that_nobody_joined_is_given_up_for_a_key_file(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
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
    assert "made a separate cluster" in caplog.text
    await moved.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=other)


async def test_key_file_may_be_put_in_the_place_of_the_former_one(tmp_path: Path) -> None:
    """A key file that was copied over the node's `cluster.key` stays there, also if the start with it fails."""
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


async def test_cluster_that_somebody_joined_is_never_given_up(tmp_path: Path) -> None:
    """A node that has met a member stays in the cluster that it made, even if that member has left since."""
    key_file = tmp_path / "cluster.key"
    write_key_file(key_file)
    state = await _opened(tmp_path / "d")
    state.put(PersistContact(_contact(1)))
    assert await state.write()
    state.put(ForgetContact(_contact(1).id))
    await state.aclose()
    with pytest.raises(InvalidRequest, match="belongs to cluster"):
        await _opened(tmp_path / "d", key_file=key_file)


@pytest.mark.parametrize("content", [b"", b"\xff\xfe\x00", b"x" * 100_000, b"shoal-key-file: 1\ncheck: 00\n"])
async def test_bad_key_file_is_refused_by_name(tmp_path: Path, content: bytes) -> None:
    """An invalid key file is refused by its name, and the data directory stays usable."""
    bad = tmp_path / "bad.key"
    bad.write_bytes(content)
    with pytest.raises(InvalidRequest, match=r"bad\.key"):
        await _opened(tmp_path / "d", key_file=bad)
    state = await _opened(tmp_path / "d")
    await state.aclose()


async def test_second_opening_is_refused(tmp_path: Path) -> None:
    """A data directory in use is refused to a second node."""
    state = await _opened(tmp_path / "d")
    with pytest.raises(StoreError, match="in use"):
        await _opened(tmp_path / "d")
    await state.aclose()
