"""A host that was replaced stays out when it boots again, and no other host loses its name."""

from contextlib import asynccontextmanager

import pytest
import trio

from shoal.node.storage.new_files import JOURNAL_NAME
from shoal.protocol.ulid import format_ulid
from shoal.simulations.operations.cluster import simulated

pytestmark = pytest.mark.slow

LONG_S = 310
HOUR_S = 3_600


async def replace(cluster, ending="stop", off_s=LONG_S):
    """Return a peer, the old host and its replacement."""
    peer, old = cluster["n1"], cluster["n2"]
    await getattr(old, ending)()
    await old.lose()
    new = cluster.create(name="n2")
    new.services = list(old.services)
    await new.start([peer])
    await trio.sleep(20)
    old.shift_clock(off_s - 20)  # cheaper than waiting, and the same to a machine that is off
    return peer, old, new


async def names(peer):
    """Return the addresses of the name and of its service."""
    return [sorted((await peer.dig(name)).records) for name in ("n2.node.consul", "svc-n2.service.consul")]


@asynccontextmanager
async def never_listed(peer, old, new):
    async def poll():
        while True:
            assert await names(peer) == [[new.address]] * 2
            await trio.sleep(0.1)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(poll)
        yield
        await trio.sleep(5)
        nursery.cancel_scope.cancel()
    assert "member-conflict" not in {entry["event"] for entry in await peer.journal()}
    await check_yielded(peer, old, new)


async def check_yielded(peer, old, new):
    assert await names(peer) == [[new.address]] * 2
    assert not await old.is_ready()
    for text in ((await old.http("/readyz")).body.decode(), str((await old.status())["findings"])):
        assert new.address in text
        assert format_ulid(new.node.membership.own_id) in text


async def check_kept(peer, old):
    await trio.sleep(30)
    assert await old.is_ready()
    assert (await names(peer))[0] == [old.address]


@pytest.mark.parametrize(("ending", "off_s"), [("stop", LONG_S), ("lose", LONG_S), ("leave", 20), ("lose", -HOUR_S)])
@simulated(2)
async def test_old_host_is_never_listed_at_any_boot(cluster, ending, off_s):
    peer, old, new = await replace(cluster, ending, off_s)
    async with never_listed(peer, old, new):
        await old.start()
    async with never_listed(peer, old, new):
        await old.reboot()


@pytest.mark.parametrize("loss", ["journal", "disk"])
@simulated(2)
async def test_old_host_needs_no_journal(cluster, loss):
    await trio.sleep(5)
    backup = cluster["n2"].back_up()
    peer, old, new = await replace(cluster, "lose")
    if loss == "journal":
        (old.data_dir / JOURNAL_NAME).unlink()
    else:
        old.restore(backup)
    async with never_listed(peer, old, new):
        await old.start()


@simulated(2)
async def test_peer_vouches_for_a_replacement_that_the_old_host_cannot_reach(cluster):
    peer, old, new = await replace(cluster)
    cluster.links.cut(old.name, new.name)
    async with never_listed(peer, old, new):
        await old.start()


@simulated(2)
async def test_quick_reboot_without_a_network_does_not_end_the_absence(cluster):
    peer, old, new = await replace(cluster)
    cluster.links.split(old.name)
    await old.start()
    await trio.sleep(5)
    await old.lose()
    cluster.links.heal()
    async with never_listed(peer, old, new):
        await old.start()


@simulated(2)
async def test_suspended_host_yields(cluster):
    peer, old = cluster["n1"], cluster["n2"]
    await old.pause()
    cluster.links.split(old.name)
    new = cluster.create(name="n2")
    new.services = list(old.services)
    await new.start([peer])
    await trio.sleep(20)
    old.skip_time(LONG_S)
    cluster.links.heal()
    old.resume()
    await trio.sleep(5)
    await check_yielded(peer, old, new)


@pytest.mark.parametrize("order", [(1, 0, 2), (2, 1, 0), (0, 1, 2)])
@simulated(2)
async def test_cluster_returns_from_a_power_cut_in_any_order(cluster, order):
    machines = peer, _, new = await replace(cluster)
    await peer.lose()
    await new.lose()
    for machine in machines:
        machine.shift_clock(HOUR_S)
    for index in order:
        await machines[index].start()
        await trio.sleep(25)
    await check_yielded(*machines)
    assert await new.is_ready()


@pytest.mark.parametrize(("ending", "has_yielded"), [("stop", False), ("stop", True), ("crash", True)])
@simulated(2, stay_out=True)
async def test_rollback(cluster, ending, has_yielded):
    peer, old, new = await replace(cluster)
    if has_yielded:
        await old.start()
        await check_yielded(peer, old, new)
        await old.stop()
    await getattr(new, ending)()
    await old.start()
    await check_kept(peer, old)


@simulated(2)
async def test_silence_does_not_undo_a_yield_but_a_late_response_does(cluster):
    peer, old, new = await replace(cluster)
    await old.start()
    cluster.links.split(old.name)
    await old.restart()
    await trio.sleep(15)
    await check_yielded(peer, old, new)
    await new.stop()
    cluster.links.heal()
    await check_kept(peer, old)


@simulated(2, leave_on_terminate=True)
async def test_yield_outlasts_the_leave_at_an_exit(cluster):
    peer, old, new = await replace(cluster, "leave")
    await old.start([peer])
    await old.leave()
    cluster.links.split(old.name)
    await old.start([peer])
    await check_yielded(peer, old, new)


@simulated(2, stay_out=True)
async def test_yielded_host_that_is_told_to_leave_stays_out(cluster):
    _, old, new = await replace(cluster)
    await old.start()
    await old.leave()
    await new.stop()
    await old.start()
    await trio.sleep(5)
    assert not await old.is_ready()


@pytest.mark.parametrize("ending", ["stop", "lose"])
@simulated(2)
async def test_duplicate_that_slips_in_during_a_reboot_never_expels_the_host(cluster, ending):
    peer, old, _ = await replace(cluster, ending, off_s=270)
    await old.start()
    await check_kept(peer, old)
    await old.lose()
    old.shift_clock(LONG_S)
    await old.start()
    await check_kept(peer, old)


@simulated(2)
async def test_setting_the_clock_during_a_restart_is_no_downtime(cluster):
    peer, old = cluster["n1"], cluster["n2"]
    await old.stop()
    await cluster.add([peer], name="n2")
    await trio.sleep(10)
    old.shift_clock(HOUR_S)
    await old.start()
    await check_kept(peer, old)


@pytest.mark.parametrize("was_off", [False, True])
@simulated(2)
async def test_running_host_is_not_expelled_behind_a_split(cluster, was_off):
    peer, old = cluster["n1"], cluster["n2"]
    if was_off:
        await old.lose()
        await trio.sleep(LONG_S)
        await old.start()
        await trio.sleep(30)
    cluster.links.split(old.name)
    await cluster.add([peer], name="n2")
    await trio.sleep(20 if was_off else LONG_S)
    cluster.links.heal()
    await trio.sleep(30)
    await check_kept(peer, old)
