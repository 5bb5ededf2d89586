"""A leave at the same time as a second leave, a join, or retries of a seed."""

import time
from pathlib import Path

import pytest
import trio

from shoal import Config, open_node
from shoal.node.storage.error import StoreError
from shoal.node.storage.state import open_state
from shoal.node.storage.store import Store
from shoal.protocol.address import Address
from shoal.protocol.swim.effects import LeaveEnded
from tests.node.token_fixture import refuse_commit
from tests.protocol.swim.bench import ME, PEER, advance, only, started

pytestmark = pytest.mark.end_to_end

DONE_WITHIN_S = 15.0
NOBODY = Address("127.0.0.1", 1)


def config(directory: Path, name: str = "a") -> Config:
    """Return the configuration of a node that is alone."""
    return Config.local(name=name, bind="127.0.0.1:0", data_dir=directory / name)


async def test_concurrent_leaves_both_return(tmp_path: Path) -> None:
    first, second = config(tmp_path, "a"), config(tmp_path, "b")
    async with open_node(first) as a:
        key_file = first.data_dir / "cluster.key"
        async with open_node(second.replace(key_file=key_file)) as b:
            (attempt,) = await b.join([str(a.address)])
            assert attempt.joined
            with trio.fail_after(DONE_WITHIN_S):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(b.leave)
                    nursery.start_soon(b.leave)
            assert b.is_leaving


async def test_leave_on_a_full_disk_stops_the_node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node whose disk is full leaves and ends as it was asked to; the error says that it left, and what is lost."""
    async with open_node(config(tmp_path)) as node:
        monkeypatch.setattr(Store, "_commit", refuse_commit)
        with (
            trio.fail_after(DONE_WITHIN_S),
            pytest.raises(StoreError, match=r"^this node has left, but .* is full"),
        ):
            await node.leave()
        assert (node.is_leaving, node.ending.is_set()) == (True, True)


def test_leave_returns_when_a_join_undoes_it() -> None:
    engine = started(ME, None, PEER.record(5))
    assert only(LeaveEnded, engine.leave(1.0)) == []
    stream, _ = engine.join(1.1, NOBODY)
    effects = engine.handle_stream_opened(1.1, stream, PEER.id)
    assert len(only(LeaveEnded, effects)) == 1
    assert only(LeaveEnded, advance(engine, 20.0)) == []


async def test_seeds_do_not_bring_back_a_node_that_left(tmp_path: Path) -> None:
    """After `leave --stay` seeds are not tried, until an explicit join."""
    async with open_node(config(tmp_path)) as node:
        await node.replace_seeds([str(NOBODY)])
        with trio.fail_after(DONE_WITHIN_S):
            await node.leave(stay=True)
            assert await node.seeds._settle(str(NOBODY), members=())
            assert node.is_leaving
            await node.join([str(node.address)])
        assert not node.is_leaving


async def test_canceled_join_does_not_undo_a_leave(tmp_path: Path) -> None:
    async with open_node(config(tmp_path)) as node:
        await node.leave(stay=True)
        with trio.CancelScope() as scope:
            scope.cancel()
            await node.caller.join(NOBODY)
        assert node.is_leaving


async def test_dial_canceled_before_it_starts_is_closed_without_connecting(tmp_path: Path) -> None:
    async with open_node(config(tmp_path)) as node:
        stream, effects = node.engine.join(node.driver.now, NOBODY)
        node.driver.perform(effects)
        node.streams.cancel_dial(stream)
        with trio.fail_after(DONE_WITHIN_S):
            while node.engine.streams.is_joining:
                await trio.lowlevel.checkpoint()
        assert not node.streams.handshakes["unreachable"]


async def test_acknowledged_join_survives_a_kill(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a leave and an answered join a killed node starts as a member, even if its disk is slow."""
    commit = Store._commit

    def commit_slowly(store: Store, batch) -> None:
        time.sleep(0.2)
        commit(store, batch)

    monkeypatch.setattr(Store, "_commit", commit_slowly)
    first, second = config(tmp_path, "a"), config(tmp_path, "b")
    async with open_node(first) as a:
        key_file = first.data_dir / "cluster.key"
        async with open_node(second.replace(key_file=key_file)) as b:
            await b.leave(stay=True)
            assert b._state.store.load_own().left
            with trio.fail_after(DONE_WITHIN_S):
                await b.join([str(a.address)])
            assert not b._state.store.load_own().left


async def test_key_file_is_written_at_the_stop(tmp_path: Path) -> None:
    """If the node ends between the writes of database and key file, the key file is still written."""
    state = await open_state(config(tmp_path).data_dir)
    await state.commit_start(1)
    key_file = config(tmp_path).data_dir / "cluster.key"
    key_file.unlink()
    state.put_keyring(state.keyring)
    await state.store.flush()
    await state.aclose()
    assert key_file.exists()
