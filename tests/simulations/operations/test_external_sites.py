"""No rename, upgrade or merge of clusters overwrites or takes the external nodes of another site."""

from contextlib import nullcontext

import pytest
import trio

from shoal.node.storage.external import ExternalStore
from shoal.simulations.operations import simulated
from tests.support.plain_keys import plain_keys

pytestmark = pytest.mark.slow

EAST, WEST = "10.1.0.9", "10.2.0.9"


async def sites(cluster, **sizes):
    found = [[await cluster.add(datacenter=name) for _ in range(size)] for name, size in sizes.items()]
    await cluster.converge()
    return found


async def register(host, address, node="db1", service="db", port=1, **fields):
    body = {"Node": node, "Address": address, "Service": {"Service": service, "Port": port}, **fields}
    assert (await host.consul("/v1/catalog/register", "PUT", body)).status == 200
    await trio.sleep(2)


async def listed(host, service="db"):
    instances = (await host.http(f"/v1/cluster/services/{service}")).json().get("instances", [])
    return sorted((one["datacenter"], one["address"], one["port"]) for one in instances)


async def restart_in(host, datacenter):
    host.settings["datacenter"] = datacenter
    await host.restart()
    await trio.sleep(10)


@pytest.mark.parametrize("name", ["db1", "db2"])
@simulated(profile="lan")
async def test_last_host_that_moves_to_another_site_takes_no_node_along(cluster, caplog, name):
    east, [west] = await sites(cluster, east=2, west=1)
    await register(east[0], EAST)
    await register(west, WEST, name)
    await restart_in(west, "east")
    assert await listed(east[0]) == [("east", EAST, 1), ("west", WEST, 1)]
    assert "stay in west" in caplog.text


@simulated(profile="lan")
async def test_rolling_rename_skips_a_name_that_is_registered_again(cluster, caplog):
    [hosts] = await sites(cluster, east=2)
    await register(hosts[0], EAST)
    await register(hosts[0], EAST, "cache1", "cache")
    await restart_in(hosts[0], "new")
    await register(hosts[0], WEST)
    await register(hosts[1], EAST, port=2)
    await restart_in(hosts[1], "new")
    assert await listed(hosts[0]) == [("east", EAST, 2), ("new", WEST, 1)]
    assert await listed(hosts[0], "cache") == [("new", EAST, 1)]
    assert "'db1' stays in east" in caplog.text


@simulated(profile="lan")
async def test_upgraded_host_does_not_take_the_nodes_of_a_site_that_restarts(cluster, monkeypatch):
    east, [west] = await sites(cluster, east=2, west=1)
    await register(east[1], WEST, Datacenter="west")
    with monkeypatch.context() as patch:
        patch.setattr(ExternalStore, "load_datacenter", lambda _: None)  # as in a data directory of 0.5.0
        await east[1].restart()
    await trio.sleep(20)
    await west.leave()
    await trio.sleep(5)
    await west.start(join=east)
    await trio.sleep(10)
    assert await listed(west) == [("west", WEST, 1)]


@simulated(profile="lan")
async def test_host_that_founds_a_site_does_not_take_the_nodes_of_one_that_restarts(cluster):
    [[stays, moves]] = await sites(cluster, west=2)
    await register(moves, WEST)
    await restart_in(moves, "south")
    await stays.leave()
    await trio.sleep(5)
    await stays.start(join=[moves])
    await trio.sleep(10)
    assert await listed(stays) == [("west", WEST, 1)]


@simulated(profile="lan")
async def test_rename_waits_for_a_failed_member_without_a_deadline(cluster, caplog):
    [hosts] = await sites(cluster, east=3)
    await register(hosts[0], EAST)
    await hosts[2].lose()
    await trio.sleep(15)
    for host in hosts[:2]:
        await restart_in(host, "new")
    await trio.sleep(620)
    await hosts[0].force_leave(hosts[2].name)
    await trio.sleep(20)
    assert await listed(hosts[0]) == [("new", EAST, 1)]
    assert "force failed members to leave" in caplog.text


@simulated(profile="lan")
async def test_members_that_are_renamed_at_once_keep_their_nodes(cluster):
    [hosts] = await sites(cluster, east=3)
    await register(hosts[0], EAST)
    async with trio.open_nursery() as nursery:
        for host in hosts:
            nursery.start_soon(restart_in, host, "new")
    await trio.sleep(10)
    assert await listed(hosts[0]) == [("new", EAST, 1)]


@pytest.mark.parametrize("reaped_first", [False, True])
@simulated(profile="lan", reap_after=60)
async def test_partition_that_outlasts_reaping_loses_no_node(cluster, reaped_first):
    east, west = await sites(cluster, east=2, west=2)
    await trio.sleep(2)
    for one in east:
        for other in west:
            cluster.links.cut(one.name, other.name)
    await trio.sleep(150 if reaped_first else 20)
    await register(east[0], EAST)
    await register(west[0], WEST)
    await trio.sleep(130)
    cluster.links.heal()
    await east[0].node.join([f"{west[0].address}:7946"])
    await trio.sleep(30)
    for host in (*east, *west):
        assert await listed(host) == [("east", EAST, 1), ("west", WEST, 1)]


@pytest.mark.parametrize("keys", [nullcontext, plain_keys])
@pytest.mark.parametrize("restarts", [False, True])
@simulated(profile="lan")
async def test_clusters_that_join_keep_their_own_nodes_and_services(cluster, restarts, keys):
    [east] = await sites(cluster, east=2)
    west = await cluster.add(join=[], datacenter="west")
    with keys():
        await register(east[0], EAST)
        await register(east[1], EAST, service="cache")  # this host does not hold the node's own entry
        await register(west, WEST)
    await register(east[0], EAST, port=2)  # west has the newer node, and east the newer service
    if restarts:
        await west.stop()
        await west.start(join=east)
    else:
        await west.node.join([f"{east[0].address}:7946"])
    await trio.sleep(20)
    for host in (*east, west):
        assert await listed(host) == [("east", EAST, 2), ("west", WEST, 1)]
        assert await listed(host, "cache") == [("east", EAST, 1)]
