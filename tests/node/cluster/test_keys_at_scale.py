"""Key commands reach every member, however many batches that takes."""

from base64 import b64encode

import pytest

from shoal.api.serf import keys as serf_keys
from shoal.api.serf.framing import Fields
from shoal.protocol.rekey import rounds
from tests.api.memory_node import MemoryNode

pytestmark = pytest.mark.slow
SIZES = [60, 240]
"""With one member per batch, these stand for 3,840 and 15,360."""


@pytest.fixture(autouse=True)
def small_batches(monkeypatch):
    monkeypatch.setattr(rounds, "ASK_BATCH", 1)


def cluster(size):
    """Return a node whose members do what they are sent."""
    view = MemoryNode(size)
    keys = view.node.engine.keys

    def send_keys(now, id):
        keys.ask(now, id)
        keys.record_shown(now, id, keys.key_ids)
        view.node.engine.context.times.of(id).agreed_at = float("inf")
        view.node.engine.context.drain()
        return []

    view.node.engine.send_keys = send_keys
    return view


@pytest.mark.parametrize("size", SIZES)
async def test_all_members_confirm_a_rotation(size, autojump_clock):
    view = cluster(size)
    started_at = view.node.driver.now
    view.node.driver.clock = lambda: started_at + autojump_clock.current_time()
    done = await view.keys.rotate([])
    assert (done["missing"], done["left_out"]) == ((), ())


@pytest.mark.parametrize("size", SIZES)
async def test_all_members_confirm_each_step(size, autojump_clock):
    view = cluster(size)
    added = await view.keys.add(None)
    await view.keys.use(added["id"], force=False)
    assert await view.keys.confirm(serf_keys.CONFIRM_TIMEOUT_S) == 0


@pytest.mark.parametrize("size", SIZES)
async def test_serf_waits_for_all_members_to_install_a_key(size, autojump_clock, nursery):
    view = cluster(size)
    nursery.start_soon(view.node.keyring.run)
    report = await serf_keys.install_key(view, Fields({b"Key": b64encode(bytes(range(32)))}))
    assert report["NumResp"] == size
