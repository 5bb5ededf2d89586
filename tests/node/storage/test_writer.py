"""Every change gets a write without its owner's help, and neither an idle node nor a full disk causes needless ones."""

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.node.storage.error import StoreError
from shoal.node.storage.external import ExternalStore
from shoal.node.storage.records import RecordRows
from shoal.node.storage.services import Edit, ServiceStore, StoredState
from shoal.node.storage.state import open_state
from shoal.protocol.address import Address
from shoal.protocol.catalog.check import CheckStatus
from shoal.protocol.catalog.service import Service
from tests.support.saving import SlowHost, save_meta, save_seeds

RETRY_S = 5.01
"""What the manual promises."""
PASSING = StoredState(CheckStatus.PASSING, "", 0.0)


class Disk(SlowHost):
    """Records when commits are attempted, and lets them fail."""

    def __init__(self):
        super().__init__()
        self.attempts = []
        self.is_full = False
        self.fails_next_sync = False

    def commit(self, commit, batch):
        self.attempts.append(trio.current_time())
        if self.is_full:
            raise StoreError("the disk is full")
        commit(batch)
        if self.fails_next_sync:  # the data has reached the file nevertheless
            self.fails_next_sync = False
            raise StoreError("disk I/O error")


@pytest.fixture
def disk():
    with running_on(disk := Disk()):
        yield disk


@pytest.fixture
async def state(tmp_path, disk, nursery, monkeypatch):
    state = await open_state(tmp_path / "data")
    await state.commit_start(1)
    commit = state.store._commit
    monkeypatch.setattr(state.store, "_commit", lambda batch: disk.commit(commit, batch))
    nursery.start_soon(state.store.writer.run)
    yield state
    disk.is_full = False
    await state.aclose()


async def test_revocation_during_a_hung_write_is_stored_when_the_disk_responds(autojump_clock, state, disk):
    _, token = await state.tokens.create("leaked", ["node:read"], None)
    disk.write_s = 15
    with pytest.raises(StoreError, match="has not responded"):
        await save_meta(state.store, {"reserve": 7})
    with pytest.raises(StoreError, match="is revoked"):
        await state.tokens.revoke(token.id)
    disk.write_s = 0
    await trio.sleep(5 + RETRY_S)
    assert [one.name for one in state.store.load_tokens()] == ["admin.token"]
    assert not state.failure


async def test_rejected_change_is_taken_off_the_disk_after_one_failed_fsync(autojump_clock, state, disk):
    disk.fails_next_sync = True
    with pytest.raises(StoreError, match="I/O error"):
        await state.store.save(state.store.put_license, "rejected", former=lambda: None)
    await trio.sleep(RETRY_S)
    assert state.store.load_license() is None
    assert not state.failure


async def fill_queue(state, disk, count):
    disk.is_full = True
    services = ServiceStore(state.store)
    with pytest.raises(StoreError):
        await services.save(Edit({f"web{n}": Service(f"web{n}", "web") for n in range(count)}))
    disk.attempts.clear()
    return services


async def test_heartbeats_share_the_failure_of_a_long_queue(autojump_clock, state, disk):
    services = await fill_queue(state, disk, 2_000)
    for _ in range(500):
        with pytest.raises(StoreError, match="the disk is full"):
            await services.wait_saved(services.put_state("ttl", PASSING))
        await trio.sleep(0.002)
    assert len(disk.attempts) <= 3


@pytest.mark.parametrize(
    ("count", "delay_s"), [(10, 0), (2_000, 1), pytest.param(30_000, RETRY_S, marks=pytest.mark.slow)]
)
async def test_requests_succeed_soon_after_the_disk_recovers(autojump_clock, state, disk, count, delay_s):
    await fill_queue(state, disk, count)
    disk.is_full = False
    await trio.sleep(delay_s)
    await save_seeds(state.store, ["a:1"])
    assert not state.store.queue


async def test_change_that_shares_a_failure_is_never_stored(autojump_clock, state, disk):
    await fill_queue(state, disk, 2_000)
    disk.is_full = False
    with pytest.raises(StoreError, match="the disk is full"):
        await save_seeds(state.store, ["a:1"])
    await trio.sleep(RETRY_S)
    assert (state.failure, state.store.load_seeds()) == ("", [])


async def test_stop_does_not_share_a_failure(autojump_clock, state, disk):
    await fill_queue(state, disk, 2_000)
    disk.is_full = False
    await state.checkpoint()
    assert not state.store.queue


async def test_failing_disk_is_tried_every_five_seconds_however_much_is_put(autojump_clock, state, disk):
    disk.is_full = True
    for number in range(120):
        state.store.put_meta("reserve", number)
        await trio.sleep(0.1)
    assert disk.attempts == pytest.approx([0, 5, 10])


@pytest.mark.parametrize(
    ("put", "delay_s"),
    [
        (lambda state: state.store.put_meta("reserve", 7), 0),
        (lambda state: state.store.put_address(Address("10.0.0.1", 7)), 10),
        (lambda state: RecordRows(state).put(b"key", b"value", is_urgent=False), 60),
        (lambda state: RecordRows(state).put_carried(b"digests"), 60),
        (lambda state: ExternalStore(state).put_datacenter("east"), 60),
    ],
)
async def test_put_is_written_once_and_then_no_timer_runs(autojump_clock, state, disk, put, delay_s):
    put(state)
    await trio.sleep(3_600)
    assert disk.attempts == [delay_s]
    assert not state.store.queue
    assert trio.lowlevel.current_statistics().seconds_to_next_deadline == float("inf")


async def test_later_puts_do_not_postpone_a_write(autojump_clock, state, disk):
    for _ in range(4):
        state.store.put_address(Address("10.0.0.1", 7))
        await trio.sleep(3)
    assert disk.attempts == [10]


async def test_urgent_put_takes_the_others_along(autojump_clock, state, disk):
    state.store.put_address(Address("10.0.0.1", 7))
    await trio.sleep(1)
    state.store.put_meta("reserve", 7)
    await trio.sleep(100)
    assert disk.attempts == [1]


async def test_puts_during_a_write_share_the_next(autojump_clock, state, disk):
    disk.write_s = 1
    for number in range(50):
        state.store.put_meta("reserve", number)
        await trio.sleep(0.01)
    await trio.sleep(100)
    assert (len(disk.attempts), state.store.load_own().reserve) == (2, 49)
