"""Trouble in one datacenter delays no answer in another, and wakes none of its blocking queries."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

PROMPT_S = 1.5
"""In virtual time."""
LOCAL_READS = (
    "/v1/health/service/web",
    "/v1/health/service/none",
    "/v1/health/service/consul",
    "/v1/health/checks/web",
    "/v1/health/state/any",
    "/v1/health/node/n1",
    "/v1/health/node/none",
    "/v1/catalog/nodes",
    "/v1/catalog/services",
    "/v1/catalog/service/web",
    "/v1/catalog/node/n1",
    "/v1/catalog/node-services/n1",
)


async def form(cluster, *datacenters):
    for datacenter in datacenters:
        await cluster.add(datacenter=datacenter)
    await cluster.converge()
    await trio.sleep(10)
    return cluster.machines


async def assert_serves_only_its_own(machine):
    """No read may wait, and none may deny the service of the last machine, n4 in dc2."""
    own = f"svc-{machine.name}"
    with trio.fail_after(0.01):
        assert await machine.dig(f"{own}.service.consul") == ("NOERROR", [machine.address])
        assert await machine.dig(f"{own}.query.consul") == ("NOERROR", [machine.address])
        assert len((await machine.consul(f"/v1/health/service/{own}")).json()) == 1
        assert len((await machine.http(f"/v1/service/{own}")).json()) == 1
        assert (await machine.http(f"/v1/cluster/services/{own}")).json()["partial"]
        assert len(await machine.node.instances(own)) == 1
        assert await machine.is_ready()

        assert await machine.dig("svc-n4.service.dc2.consul") == ("SERVFAIL", [])
        assert await machine.dig("svc-n4.query.consul") == ("SERVFAIL", [])
        assert (await machine.consul("/v1/health/service/svc-n4?dc=dc2")).status == 500
        assert (await machine.http("/v1/service/svc-n4")).status == 500
        assert (await machine.http("/v1/cluster/services/svc-n4")).status == 503


@pytest.mark.parametrize("profile", ["lan", "wan"])
@pytest.mark.parametrize("local_count", [1, 3])
@simulated()
async def test_site_that_boots_before_its_uplink_serves_its_own(cluster, profile, local_count):
    for number in range(4):
        await cluster.add(datacenter="dc1" if number < local_count else "dc2", profile=profile)
    await cluster.converge()
    await trio.sleep(10)
    site = cluster.machines[:local_count]
    for machine in site:
        await machine.lose()
    cluster.links.split(*(machine.name for machine in site))
    async with trio.open_nursery() as nursery:
        for machine in site:
            nursery.start_soon(machine.start)
    await trio.sleep(PROMPT_S)
    for machine in site:
        await assert_serves_only_its_own(machine)
        assert len((await machine.dig("web.service.consul"))[1]) == local_count
    cluster.links.heal()
    await cluster.converge(300)


@pytest.mark.parametrize("dark_s", [0, 3, 20, 100])
@pytest.mark.parametrize("neighbor", ["dc1", "dc2", "dc3"])
@simulated()
async def test_restart_while_another_site_is_dark(cluster, neighbor, dark_s):
    host, *_ = await form(cluster, "dc1", neighbor, "dc2", "dc2")
    await host.stop()
    for machine in cluster.machines:
        if machine.settings["datacenter"] == "dc2":
            await machine.lose()
    await trio.sleep(dark_s)
    await host.start()
    await trio.sleep(PROMPT_S)
    assert await host.dig("svc-n1.service.consul") == ("NOERROR", [host.address])


@simulated()
async def test_site_that_boots_early_denies_nothing_that_another_may_hold(cluster):
    host, remote = await form(cluster, "dc1", "dc2")
    external = {"Node": "db", "Address": "10.9.0.1", "Datacenter": "dc1", "Service": {"Service": "db"}}
    await remote.consul("/v1/catalog/register", "PUT", external | {"Service": {"Service": "stored"}})
    await trio.sleep(3)
    await host.stop()
    await remote.consul("/v1/catalog/register", "PUT", external)
    cluster.links.split(host.name)
    await host.start()
    await trio.sleep(PROMPT_S)
    assert await host.dig("svc-n1.service.consul") == ("NOERROR", [host.address])
    assert await host.dig("stored.service.consul") == ("NOERROR", ["10.9.0.1"])
    assert await host.dig("db.service.consul") == ("SERVFAIL", [])
    assert (await host.consul("/v1/health/service/db")).status == 500
    assert (await host.consul("/v1/catalog/datacenters")).json() == ["dc1", "dc2"]


@simulated()
async def test_index_of_an_unknown_node_survives_a_namesake_elsewhere(cluster):
    host, _ = await form(cluster, "dc1", "dc2")
    await cluster.add(datacenter="dc1")
    await trio.sleep(5)
    before = await index_of(host, "/v1/catalog/node/n4")
    await cluster.add(datacenter="dc2")
    await trio.sleep(5)
    assert await index_of(host, "/v1/catalog/node/n4") >= before


@simulated()
async def test_host_still_waits_for_a_neighbor(cluster):
    host, *_ = await form(cluster, "dc1", "dc1", "dc2")
    cluster.links.unplug(host.name)
    await host.reboot()
    await trio.sleep(3)
    assert await host.dig("web.service.consul") == ("SERVFAIL", []), "a load balancer would drop the neighbor"


@simulated()
async def test_host_still_waits_for_a_site_that_responds(cluster):
    host, *_ = await form(cluster, "dc1", "dc2", "dc2")
    cluster.links.slow(host.name, delay_s=0.2)
    await host.reboot()
    assert len(await host.node.instances("web")) == 3


@simulated()
async def test_first_boot_denies_nothing(cluster):
    await form(cluster, "dc1", "dc2")
    cluster.links.split("n1", "n2")
    new = await cluster.add(datacenter="dc1")
    for _ in range(20):
        assert await new.dig("svc-n1.service.consul") == ("SERVFAIL", [])
        await trio.sleep(1)


async def index_of(machine, target):
    return int((await machine.consul(target)).headers["x-consul-index"])


async def register(machine, status):
    check = {"TTL": "1h", "Status": status}
    service = {"Name": "web", "ID": "second", "Port": 80, "Tags": [status], "Check": check}
    assert (await machine.consul("/v1/agent/service/register", "PUT", service)).status == 200


async def trouble_in_dc2(cluster, local_count):
    first, second, third, _ = cluster.machines[local_count:]
    external = {"Node": "db", "Address": "10.9.0.1", "Datacenter": "dc2", "Service": {"Service": "web"}}

    async def go_dark():
        for machine in cluster.running[local_count:]:
            await machine.lose()
        await trio.sleep(100)

    for step in (
        lambda: register(first, "passing"),
        lambda: register(first, "critical"),
        lambda: first.consul("/v1/agent/maintenance?enable=true", "PUT"),
        lambda: first.consul("/v1/catalog/register", "PUT", external),
        lambda: cluster.add(datacenter="dc2"),
        first.restart,
        second.leave,
        third.lose,
        go_dark,
        first.start,
    ):
        await step()
        await trio.sleep(10)


@pytest.mark.parametrize("local_count", [1, 2])
@simulated(reap_after=60)
async def test_another_site_wakes_no_blocking_query(cluster, local_count):
    host, *_ = await form(cluster, *["dc1"] * local_count, *["dc2"] * 4)
    before = {target: await index_of(host, target) for target in LOCAL_READS}
    remote_before = await index_of(host, "/v1/health/service/web?dc=dc2")
    woken = []

    async def watch(target):
        await host.consul(f"{target}?index={before[target]}&wait=10m")
        woken.append(target)

    async with trio.open_nursery() as nursery:
        for target in LOCAL_READS:
            nursery.start_soon(watch, target)
        await trouble_in_dc2(cluster, local_count)
        assert not woken
        assert {target: await index_of(host, target) for target in LOCAL_READS} == before
        assert await index_of(host, "/v1/health/service/web?dc=dc2") > remote_before

        await register(host, "passing")
        await trio.sleep(1)
        assert {"/v1/health/service/web", "/v1/catalog/services", "/v1/health/state/any"} <= set(woken)
        nursery.cancel_scope.cancel()


@simulated()
async def test_coordinates_of_another_site_move_no_index(cluster):
    host, remote = await form(cluster, "dc1", "dc2")
    await remote.consul("/v1/catalog/register", "PUT", {"Node": "db", "Address": "10.9.0.1", "Datacenter": "dc2"})
    await trio.sleep(1)
    targets = ("/v1/coordinate/nodes", "/v1/coordinate/nodes?dc=dc2")
    local_before, remote_before = [await index_of(host, target) for target in targets]
    coordinate = {"Vec": [0.01] * 8, "Error": 1, "Adjustment": 0, "Height": 0.001}
    await remote.consul("/v1/coordinate/update", "PUT", {"Node": "db", "Coord": coordinate})
    await trio.sleep(0.5)
    assert await index_of(host, targets[0]) == local_before
    assert await index_of(host, targets[1]) > remote_before


@simulated()
async def test_member_that_moves_wakes_the_watchers_of_both_sites(cluster):
    host, mover, _ = await form(cluster, "dc1", "dc1", "dc2")
    await mover.consul("/v1/agent/maintenance?enable=true", "PUT")
    await trio.sleep(1)
    targets = [f"/v1/catalog/service/svc-n2?dc={name}" for name in ("dc1", "dc2")]
    before = [await index_of(host, target) for target in targets]
    mover.settings["datacenter"] = "dc2"
    await mover.restart()
    await trio.sleep(5)
    for target, index, count in zip(targets, before, (0, 1), strict=True):
        assert await index_of(host, target) > index
        assert len((await host.consul(target)).json()) == count


@simulated()
async def test_doubt_about_a_site_wakes_its_own_watchers(cluster):
    host, *_ = await form(cluster, "dc1", "dc2", "dc2")
    target = "/v1/health/service/none?dc=dc2"
    index = await index_of(host, target)
    cluster.links.unplug(host.name)
    with trio.fail_after(60):
        assert (await host.consul(f"{target}&index={index}")).status == 500
