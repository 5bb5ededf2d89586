"""Changing the cluster's keys: which members have shown a key, and what is stored before an answer."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from shoal.node.cluster.keyring import ClusterKeys, parse_key_id
from shoal.node.storage.data_files import KEY_FILE_NAME
from shoal.node.storage.state import State, open_state
from shoal.protocol.error import InvalidRequest
from shoal.protocol.rekey.rounds import ASK_PAUSE_S
from shoal.protocol.swim.keys.key_file import parse_key_file
from tests.node.node_harness import NodeHarness


class KeyedPair:
    """A node's ClusterKeys with its state on disk, and a second member; the test chooses what that shows."""

    def __init__(self, state: State) -> None:
        self.state = state
        self.a = NodeHarness("a", 1)
        self.b = NodeHarness("b", 2, self.a.keyring)
        self.a.meet(self.b)
        self.b.meet(self.a)
        self.keys = ClusterKeys(self.a.driver, state)
        self.a.datagrams.sent.clear()

    def exchange(self) -> None:
        """Deliver messages between both until neither has more to send."""
        for _ in range(10):
            if not self.a.deliver(self.b) + self.b.deliver(self.a):
                return


@pytest.fixture
async def pair(tmp_path: Path, nursery: trio.Nursery) -> AsyncIterator[KeyedPair]:
    """Yield a node's keys while its state is written."""
    state = await open_state(tmp_path)
    await state.commit_start(1)
    nursery.start_soon(state.store.writer.run)
    nursery.start_soon(state.files.run_key_file)
    yield KeyedPair(state)
    nursery.cancel_scope.cancel()
    with trio.CancelScope(shield=True):
        await state.aclose()


async def test_added_key_is_on_disk_and_sent(pair: KeyedPair, tmp_path: Path) -> None:
    """`add` returns when key file and database hold the key; the old one stays in use."""
    old = pair.keys.keyring.primary
    added = await pair.keys.add()
    assert added in parse_key_file((tmp_path / KEY_FILE_NAME).read_text()).key_ids
    assert pair.keys.keyring.primary == old
    assert pair.keys.keyring.newest_key_id == added


@pytest.mark.slow
async def test_key_cannot_be_used_until_every_live_member_confirms_it(
    pair: KeyedPair, autojump_clock: MockClock
) -> None:
    added = await pair.keys.add(bytes(range(32)))
    with pytest.raises(InvalidRequest, match=r"1 of 2 live members have not confirmed .* \(b\)"):
        await pair.keys.use(added)
    assert pair.a.datagrams.sent, "it was asked"
    pair.exchange()
    await pair.keys.use(added)
    assert pair.keys.keyring.primary == added


async def test_force_uses_an_unconfirmed_key(pair: KeyedPair) -> None:
    added = await pair.keys.add()
    await pair.keys.use(added, force=True)
    assert pair.keys.keyring.primary == added


@pytest.mark.slow
async def test_unknown_key_cannot_be_used_or_retired(pair: KeyedPair) -> None:
    with pytest.raises(InvalidRequest, match="key deadbeef is not installed"):
        await pair.keys.use(bytes.fromhex("deadbeef"))
    with pytest.raises(InvalidRequest):
        await pair.keys.retire(bytes.fromhex("deadbeef"), force=True)


async def test_key_in_use_is_not_retired(pair: KeyedPair, tmp_path: Path) -> None:
    first = pair.keys.keyring.primary
    added = await pair.keys.add()
    with pytest.raises(InvalidRequest):
        await pair.keys.retire(first, force=True)
    await pair.keys.use(added, force=True)
    await pair.keys.retire(first, force=True)
    assert pair.keys.keyring.key_ids == (added,)
    assert parse_key_file((tmp_path / KEY_FILE_NAME).read_text()).key_ids == (added,)


@pytest.mark.slow
async def test_old_key_stays_until_every_live_member_confirms_the_new_one(
    pair: KeyedPair, autojump_clock: MockClock
) -> None:
    first = pair.keys.keyring.primary
    await pair.keys.use(await pair.keys.add(), force=True)
    with pytest.raises(InvalidRequest, match="have not confirmed"):
        await pair.keys.retire(first, force=False)
    assert first in pair.keys.keyring.key_ids


async def test_confirming_a_key_implies_the_older_ones(pair: KeyedPair) -> None:
    first = pair.keys.keyring.primary
    second = await pair.keys.add()
    third = await pair.keys.add()
    pair.keys.send_keys([pair.b.identity.id])
    pair.exchange()
    for key_id in (first, second, third):
        assert len(pair.keys.shown_by(key_id)) == 2


async def test_members_are_polled_until_they_confirm_a_new_key(
    pair: KeyedPair, autojump_clock: MockClock, nursery: trio.Nursery
) -> None:
    nursery.start_soon(pair.keys.run)
    added = await pair.keys.add()
    await trio.sleep(3 * ASK_PAUSE_S)
    assert pair.a.datagrams.sent
    pair.exchange()
    await trio.sleep(2 * ASK_PAUSE_S)
    pair.exchange()
    assert pair.a.engine.keys.lacking(added) == []
    await trio.sleep(2 * ASK_PAUSE_S)
    pair.a.datagrams.sent.clear()
    await trio.sleep(20 * ASK_PAUSE_S)
    assert pair.a.datagrams.sent == []


@pytest.mark.parametrize("text", ["", "0011223", "001122334", "0011223x", "00112233 4"])
def test_invalid_key_id_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequest, match="invalid key ID"):
        parse_key_id(text)
    assert parse_key_id("0011aaFF") == bytes.fromhex("0011aaff")
