"""Failover follows what whole nodes measure of the links between their datacenters. n1 makes the lookups."""

import pytest
import trio

from shoal.protocol.catalog.service import Service
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

ADDRESSES = {"b": "192.0.2.2", "c": "192.0.2.3"}


async def build(cluster, delays_s, size=2):
    """Start the datacenters a, b and c, given the one-way delays from a. Return their machines."""
    sites = {name: [await cluster.add(datacenter=name) for _ in range(size)] for name in "abc"}
    for one, other, delay_s in [*(("a", *item) for item in delays_s.items()), ("b", "c", max(delays_s.values()))]:
        for near, far in pairs(sites[one], sites[other]):
            cluster.links.slow(near, far, delay_s=delay_s)
    await cluster.converge()
    return sites


def pairs(ones, others):
    return [(one.name, other.name) for one in ones for other in others]


async def offer(sites, *names):
    for name in names:
        await sites[name][0].node.services.register_service(Service("db", "db", address=ADDRESSES[name], port=1))
    await trio.sleep(15)


async def named(machine):
    """Return the datacenter that every interface names."""
    datacenter = (await machine.consul("/v1/query/db/execute")).json()["Datacenter"]
    expected = [ADDRESSES[datacenter]]
    assert await machine.dig("db.query.consul") == ("NOERROR", expected)
    native = (await machine.http("/v1/cluster/services/db?failover")).json()
    assert [one["address"] for one in native["instances"]] == expected
    return datacenter


async def named_during(machine, seconds):
    names = set()
    for _ in range(seconds):
        names.add(await named(machine))
        await trio.sleep(1)
    return names


@pytest.mark.parametrize("order", [[], ["b", "c"]])
def test_a_blocked_link_moves_lookups_although_relays_vouch(order):
    @simulated(profile="lan", failover_datacenters=order)
    async def run(cluster):
        sites = await build(cluster, {"b": 0.01, "c": 0.06})
        await offer(sites, "b", "c")
        client = cluster["n1"]
        assert await named(client) == "b"
        watch = aiter(client.node.watch_service("db", failover=True))
        assert [one.host for one in await anext(watch)] == [ADDRESSES["b"]]

        for pair in pairs(sites["a"], sites["b"]):
            cluster.links.cut(*pair)
        with trio.fail_after(10):
            assert [one.host for one in await anext(watch)] == [ADDRESSES["c"]]
        assert await named_during(client, 10) == {"c"}

        await sites["c"][0].node.services.deregister_service("db")
        await trio.sleep(10)
        assert await named(client) == "b", "it is the last resort"
        await offer(sites, "c")
        assert await named(client) == "c"

        cluster.links.heal()
        await trio.sleep(10)
        assert await named(client) == "b"

    run()


@simulated(profile="lan", failover_datacenters=["b", "c"])
async def test_the_external_node_of_a_dark_datacenter_is_passed_over(cluster):
    sites = await build(cluster, {"b": 0.01, "c": 0.06})
    entry = {"Node": "rds", "Address": ADDRESSES["b"], "Service": {"Service": "db", "Address": ADDRESSES["b"]}}
    await sites["b"][0].consul("/v1/catalog/register", "PUT", entry)
    await offer(sites, "c")
    assert await named(cluster["n1"]) == "b"
    for machine in sites["b"]:
        await machine.lose()
    await trio.sleep(8)
    assert await named_during(cluster["n1"], 40) == {"c"}


@simulated(profile="lan", failover_datacenters=["b", "c"])
async def test_lesser_faults_move_no_lookup(cluster):
    sites = await build(cluster, {"b": 0.01, "c": 0.06})
    await offer(sites, "b", "c")
    client = cluster["n1"]

    cluster.links.loss = 0.05
    assert await named_during(client, 30) == {"b"}
    cluster.links.loss = 0.0

    await sites["b"][1].lose()
    assert await named_during(client, 15) == {"b"}

    cluster.links.cut("n1", sites["b"][0].name)
    assert await named_during(client, 2) == {"b"}
    cluster.links.heal("n1")

    cluster.links.cut("n1", sites["b"][0].name, "udp")
    assert await named_during(client, 15) == {"b"}


@simulated(profile="wan")
async def test_the_nearest_is_chosen_right_after_a_rolling_restart(cluster):
    sites = await build(cluster, {"b": 0.11, "c": 0.01})
    await offer(sites, "b", "c")
    for machine in reversed(cluster.machines):
        await machine.restart()
        await cluster.converge()
    await trio.sleep(1)
    client = cluster["n1"]
    assert await named_during(client, 30) == {"c"}
    assert (await client.consul("/v1/catalog/datacenters")).json() == ["a", "c", "b"]


@simulated(profile="lan", failover_datacenters=["b", "c"], restart_grace=20)
async def test_the_restart_of_a_datacenters_only_agent_moves_no_lookup(cluster):
    sites = await build(cluster, {"b": 0.01, "c": 0.06}, size=1)
    await offer(sites, "b", "c")
    await sites["b"][0].crash()
    assert await named_during(cluster["n1"], 12) == {"b"}


@simulated(profile="lan", failover_datacenters=["b", "c"], link_timeout=30)
async def test_a_silent_datacenter_is_passed_over_before_its_verdict(cluster):
    sites = await build(cluster, {"b": 0.01, "c": 0.06})
    await offer(sites, "b", "c")
    for machine in sites["b"]:
        await machine.lose()
    await trio.sleep(8)
    assert await named_during(cluster["n1"], 10) == {"c"}
    assert {cluster["n1"].statuses()[machine.name] for machine in sites["b"]} == {"suspect"}


@simulated(profile="lan", reap_after=10)
async def test_failover_outlasts_the_reaping_of_the_home_site(cluster):
    client, *home = [await cluster.add(datacenter="a") for _ in range(4)]
    standby = await cluster.add(datacenter="b")
    await cluster.converge()
    await offer({"b": [standby], "c": home}, "b", "c")
    for machine in home:
        await machine.lose()
    await trio.sleep(12)
    assert await named_during(client, 20) == {"b"}


@pytest.mark.parametrize("down_s", [1, 20])
@simulated(profile="lan")
async def test_neighbors_reboot_fails_no_lookup(cluster, down_s):
    client, neighbor, _ = [await cluster.add(datacenter="a") for _ in range(3)]
    await offer({"b": [await cluster.add(datacenter="b")]}, "b")
    await neighbor.node.register("other", 80)
    await cluster.converge()
    await neighbor.lose()
    await trio.sleep(down_s)
    codes = set()

    async def resolve():
        codes.add((await client.dig("db.query.consul")).rcode)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(neighbor.start)
        for _ in range(600):
            nursery.start_soon(resolve)
            await trio.sleep(0.005)
    assert codes == {"NOERROR"}
