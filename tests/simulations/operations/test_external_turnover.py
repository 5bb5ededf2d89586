"""An external service belongs to the cluster: it outlives any host, and stays deregistered whichever host returns."""

import shutil

import pytest
import trio

from shoal.simulations.operations import simulated
from tests.simulations.operations.external_steps import (
    ADDRESS,
    FOUND,
    boot,
    cut,
    deregister,
    expect,
    register,
    replace_all,
    shut_down,
)

pytestmark = pytest.mark.slow

MONTHS_S = 200 * 86_400


@pytest.mark.parametrize("end", ["stop", "crash", "lose", "leave"])
@simulated(nodes=3)
async def test_entry_outlives_a_host_that_is_recreated_at_once(cluster, end):
    writer, *others = cluster.machines
    await register(writer)
    await trio.sleep(2)
    await getattr(writer, end)()
    writer.wipe()
    await writer.start(join=others)
    for _ in range(60):
        await trio.sleep(1)
        await expect(cluster.machines, FOUND)


@simulated(nodes=3)
async def test_entry_outlives_a_host_that_is_pruned_before_its_verdict(cluster):
    writer, *others = cluster.machines
    await register(writer)
    await trio.sleep(1)
    await writer.lose()
    await others[0].force_leave(writer.name, prune=True)
    for _ in range(60):
        await trio.sleep(1)
        await expect(others, FOUND)
    await expect([await cluster.add()], FOUND)


@pytest.mark.parametrize("survivor", range(1, 4))
@simulated(nodes=4)
async def test_any_one_disk_is_enough_after_months(cluster, survivor):
    await register(cluster["n1"])
    await trio.sleep(1)
    await shut_down(*cluster.machines)
    host = cluster.machines[survivor]
    host.clock_offset_s = MONTHS_S
    await host.start()
    await trio.sleep(5)
    newcomer = await cluster.add()
    await expect([newcomer, host], FOUND)


@simulated(profile="lan")
async def test_site_that_boots_without_its_uplink_has_its_entries(cluster):
    east = [await cluster.add(datacenter="east") for _ in range(2)]
    writer, *west = [await cluster.add(datacenter="west") for _ in range(3)]
    await cluster.converge()
    await register(writer)
    await trio.sleep(2)
    await writer.leave()
    await trio.sleep(10)
    await shut_down(*west)
    cut(cluster, east, west)
    await boot(*west)
    await trio.sleep(5)
    await expect(west, FOUND)


@pytest.mark.parametrize("way", ["warm pool", "snapshot"])
@pytest.mark.parametrize("is_alone_first", [False, True])
@simulated(nodes=3, reap_after=60)
async def test_host_from_the_past_revives_nothing(cluster, tmp_path, way, is_alone_first):
    old = cluster["n1"]
    await register(old)
    await register(old, "cache1", "cache", "10.1.0.1")
    await trio.sleep(2)
    snapshot = shutil.copytree(old.data_dir, tmp_path / "snapshot")
    if way == "warm pool":
        await old.stop()
    await deregister(cluster["n2"])
    await register(cluster["n2"], "cache1", "cache")
    await trio.sleep(2)
    await replace_all(cluster)
    await trio.sleep(120)
    for host in cluster.machines:
        host.clock_offset_s = MONTHS_S
    current = cluster.running
    await shut_down(*current)
    await boot(*current)
    await cluster.converge()

    old.data_dir = snapshot
    await old.start(join=[] if is_alone_first else current)
    if is_alone_first:
        await trio.sleep(200)
        await old.node.join([f"{current[0].address}:7946"])
    for _ in range(20):
        await trio.sleep(0.5)
        assert all([(await host.dig("db.service.consul"))[1] == [] for host in current])
        await expect(current, FOUND, "cache.service.consul")
    assert (await old.dig("db.service.consul"))[1] == []
    await expect([old], FOUND, "cache.service.consul")


@simulated(nodes=2)
async def test_every_entry_survives_when_the_cluster_shrinks_below_its_limit(cluster):
    checks = [{"CheckID": f"c{number}", "Status": "passing"} for number in range(798)]
    for host in cluster.machines:
        await register(host, f"db-{host.name}", Checks=checks)
    await trio.sleep(5)
    await cluster["n1"].leave()
    await cluster["n2"].force_leave("n1", prune=True)
    await trio.sleep(5)
    refused = await cluster["n2"].consul("/v1/catalog/register", "PUT", {"Node": "more", "Address": ADDRESS})
    assert refused.status == 400
    await register(cluster["n2"], "db-n1", Check={"CheckID": "c0", "Status": "warning", "Output": "slow"})
    await replace_all(cluster)
    [host] = cluster.running
    found = (await host.consul("/v1/health/service/db")).json()
    assert [len(one["Checks"]) for one in found] == [798, 798]


@simulated(nodes=3, reap_after=60)
async def test_verdict_from_before_a_long_absence_causes_no_failover(cluster):
    host, *others = cluster.machines
    await shut_down(*others)
    await cluster.until(lambda: host.node.is_partial and set(host.statuses().values()) == {"alive", "failed"})
    await trio.sleep(10)
    await host.stop()
    await trio.sleep(120)
    await host.start()
    standby = await cluster.add(datacenter="west")
    await standby.node.register("db")
    await trio.sleep(5)
    assert await host.dig("db.query.consul") == ("SERVFAIL", [])
