"""The last hosts of a cluster carry on: a list of services fails only while its node is alone, and not for long."""

import pytest
import trio

from shoal.simulations.operations import simulated
from tests.support.effort import long_cases

pytestmark = pytest.mark.slow

EXTERNAL = {"Node": "rds", "Address": "192.0.2.1", "Service": {"Service": "db", "Port": 5432}}


async def consul_routes(machine):
    """Return the hosts of each service as Traefik finds them, or None if a request fails."""
    listed = await machine.consul("/v1/catalog/services")
    if listed.status != 200 or (await machine.consul("/v1/health/state/any")).status != 200:
        return None
    routes = {}
    for name in listed.json().keys() - {"consul"}:
        reply = await machine.consul(f"/v1/health/service/{name}")
        if reply.status != 200:
            return None
        passing = [one for one in reply.json() if all(check["Status"] == "passing" for check in one["Checks"])]
        if passing:
            routes[name] = {one["Node"]["Address"] for one in passing}
    return routes


async def nomad_routes(machine):
    listed = await machine.http("/v1/services")
    if listed.status != 200:
        return None
    routes = {}
    for name in (one["ServiceName"] for namespace in listed.json() for one in namespace["Services"]):
        reply = await machine.http(f"/v1/service/{name}")
        if reply.status != 200:
            return None
        routes[name] = {one["Address"] for one in reply.json()}
    return routes


def routes_to(*machines):
    names = {name for machine in machines for name in machine.services}
    return {name: {one.address for one in machines if name in one.services} for name in names}


async def has_routes(machine, expected):
    return await consul_routes(machine) == await nomad_routes(machine) == expected


async def fails_lists(machine):
    return await has_routes(machine, None)


async def add_balancer(cluster, **settings):
    """Add a machine that offers no service."""
    balancer = cluster.create(**settings)
    balancer.services = []
    await balancer.start(cluster.running)
    await cluster.converge()
    await trio.sleep(10)
    return balancer


@pytest.mark.parametrize(("size", "bound_s"), [(3, 60), *long_cases((5, 90))])
@pytest.mark.parametrize("has_services", [True, False])
@simulated(reap_after=120)
async def test_survivor_is_right_again_in_time(cluster, size, bound_s, has_services):
    others = [await cluster.add() for _ in range(size - 1)]
    survivor = await (cluster.add() if has_services else add_balancer(cluster))
    await cluster.converge()
    await trio.sleep(10)
    for machine in others:
        await machine.lose()
    await cluster.until(lambda: has_routes(survivor, routes_to(survivor)), bound_s)

    await trio.sleep(150)
    assert survivor.statuses() == {survivor.name: "alive"}
    await survivor.node.register("new", 80)
    survivor.services.append("new")
    await trio.sleep(1)
    assert await has_routes(survivor, routes_to(survivor))
    assert (await survivor.dig("svc-n1.service.consul")).rcode == "SERVFAIL", "it is still isolated"
    assert (await survivor.consul("/v1/health/service/svc-n1")).json() == []


@pytest.mark.parametrize("later_s", [3, 13, 30])
@simulated(nodes=3)
async def test_second_host_ends_the_errors_after_a_power_cut(cluster, later_s):
    n1, n2, _ = cluster.machines
    await trio.sleep(10)
    for machine in cluster.machines:
        await machine.lose()
    await trio.sleep(300)
    await n1.start()
    await trio.sleep(later_s)
    await n2.start()
    await cluster.until(lambda: has_routes(n1, routes_to(n1, n2)), 10)


@simulated(nodes=2, ephemeral=True)
async def test_replacement_of_vanished_workers_is_listed(cluster):
    workers = list(cluster.machines)
    balancer = await add_balancer(cluster, ephemeral=False)
    for machine in workers:
        await machine.lose()
    await cluster.until(lambda: fails_lists(balancer))
    await trio.sleep(5)
    replacement = await cluster.add()
    await cluster.until(lambda: has_routes(balancer, routes_to(replacement)), 5)


@simulated(nodes=3)
async def test_contact_after_the_grace_period_causes_no_errors(cluster):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n2.lose()
    await n3.lose()
    await trio.sleep(70)
    await n2.start()
    for _ in range(100):
        assert await consul_routes(n1) is not None
        await trio.sleep(0.1)
    assert await has_routes(n1, routes_to(n1, n2))


@simulated(nodes=3)
async def test_each_isolation_has_its_own_grace_period(cluster):
    proxy = cluster["n3"]
    for _ in range(2):
        await trio.sleep(60)
        cluster.links.split(proxy.name)
        await trio.sleep(30)
        await proxy.restart()
        await trio.sleep(10)
        assert await fails_lists(proxy)
        cluster.links.heal()
        await cluster.converge()


async def retire_seed(cluster):
    """Return the other machine of a pair, which has left as `leave_on_terminate` makes it."""
    seed, other = cluster.machines
    other.settings["join"] = [seed.address]
    await trio.sleep(10)
    await seed.leave()
    await other.leave()
    return other


@simulated(nodes=2, leave_on_terminate=True)
async def test_errors_end_without_the_retired_seed(cluster):
    other = await retire_seed(cluster)
    await other.start()
    await trio.sleep(15)
    reply = await other.consul("/v1/catalog/services")
    assert (reply.status, reply.body.startswith(b"No cluster leader: this node has not")) == (500, True)
    await trio.sleep(31)
    assert (await other.consul("/v1/catalog/services")).status == 200
    assert (await other.http("/v1/services")).status == 200
    [finding] = [one for one in (await other.status())["findings"] if one["kind"] == "not-joined"]
    assert "lists only its own services" in finding["summary"]
    assert "remove them from the seeds" in finding["advice"]


@simulated(nodes=2, leave_on_terminate=True)
async def test_leaves_renew_no_wait_for_a_retired_seed(cluster):
    other = await retire_seed(cluster)
    statuses = []
    for _ in range(5):
        await other.start()
        await trio.sleep(12)
        statuses.append((await other.consul("/v1/catalog/services")).status)
        await other.leave()
    assert statuses == [500, 500, 500, 200, 200]


@simulated(nodes=2)
async def test_leaves_renew_no_wait_for_former_members(cluster):
    n1, n2 = cluster.machines
    await trio.sleep(10)
    await n1.leave()
    await n2.lose()
    rcodes = []
    for _ in range(5):
        await n1.start()
        await trio.sleep(12)
        rcodes.append((await n1.dig("svc-n2.service.consul")).rcode)
        await n1.leave()
    assert rcodes == ["SERVFAIL"] * 3 + ["NXDOMAIN"] * 2


@pytest.mark.parametrize(("size", "end"), [(2, "stop"), (3, "stop"), (3, "crash"), (5, "crash")])
@simulated()
async def test_restarts_renew_no_wait(cluster, size, end):
    for _ in range(size):
        reused = await cluster.add()
    await cluster.converge()
    await trio.sleep(10)
    for machine in cluster.machines:
        await machine.crash()
    errors = []
    for _ in range(6):
        await reused.start()
        await trio.sleep(12)
        errors.append(await fails_lists(reused))
        rcode = (await reused.dig("svc-n1.service.consul")).rcode
        await getattr(reused, end)()
    assert errors == [True] * 3 + [False] * 3
    assert rcode == "NXDOMAIN"


@simulated(nodes=3, isolation_grace=0)
async def test_no_grace_period_fails_over_at_once(cluster):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n2.lose()
    await n3.lose()
    while not await has_routes(n1, routes_to(n1)):
        assert await consul_routes(n1) is not None
        await trio.sleep(0.2)


@pytest.mark.parametrize("size", [2, 3])
@simulated(isolation_grace="1h")
async def test_long_grace_period_outlasts_the_doubt_and_restarts(cluster, size):
    for _ in range(size):
        proxy = await cluster.add()
    await cluster.converge()
    await trio.sleep(10)
    cluster.links.split(proxy.name)
    await trio.sleep(100 if size == 3 else 0)
    for _ in range(3):
        await proxy.restart()
        await trio.sleep(100)
        assert await fails_lists(proxy)
    for name in cluster.machines[:-1]:
        await proxy.force_leave(name.name)
    assert await has_routes(proxy, routes_to(proxy))


@simulated(nodes=3, isolation_grace=0)
async def test_starting_node_waits_for_the_services_of_members_that_it_reaches(cluster):
    proxy = cluster["n3"]
    await trio.sleep(10)
    await proxy.stop()
    cluster.links.block(proxy.name, "tcp")
    await proxy.start()
    await trio.sleep(60)
    assert proxy.statuses()["n1"] == "alive"
    assert await fails_lists(proxy)
    cluster.links.heal()
    await cluster.until(lambda: has_routes(proxy, routes_to(*cluster.machines)))


@simulated(nodes=3)
async def test_announced_stops_cause_no_errors(cluster):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n2.stop()
    await n3.stop()
    await n1.restart()
    await cluster.until(lambda: n1.statuses().get("n2") == n1.statuses().get("n3") == "failed")
    assert await has_routes(n1, routes_to(n1))


@pytest.mark.parametrize("peer_count", [0, 1])
@simulated(stay_out=True)
async def test_node_that_left_nobody_behind_accepts_writes(cluster, peer_count):
    machine = await cluster.add()
    peers = [await cluster.add() for _ in range(peer_count)]
    await cluster.converge()
    for one in (*peers, machine):
        await one.leave()
    await machine.start()
    assert (await machine.consul("/v1/catalog/register", "PUT", EXTERNAL)).status == 200
    assert (await machine.http("/v1/cluster/expectations/db", "PUT")).status == 200
    await machine.restart()
    assert (await machine.dig("db.service.consul")).records == ["192.0.2.1"]
    assert (await machine.consul("/v1/catalog/deregister", "PUT", {"Node": "rds"})).status == 200
    assert (await machine.dig("db.service.consul")).records == []


@simulated(nodes=2, stay_out=True)
async def test_node_that_left_a_member_behind_keeps_rejecting_writes(cluster):
    machine = cluster["n2"]
    for _ in range(2):
        await machine.leave()
        await machine.start()
        assert (await machine.consul("/v1/catalog/register", "PUT", EXTERNAL)).status == 500


@pytest.mark.parametrize("end", ["leave", "stop", "crash"])
@simulated(nodes=3)
async def test_errors_do_not_return_when_the_last_peer_goes_for_a_known_reason(cluster, end):
    n1, n2, n3 = cluster.machines
    await trio.sleep(10)
    await n1.lose()
    await n2.lose()
    await trio.sleep(70)
    await n1.start()
    await trio.sleep(10)
    await getattr(n1, end)()
    for _ in range(40):
        assert await consul_routes(n3) is not None
        await trio.sleep(0.5)
    assert await has_routes(n3, routes_to(n3))


@simulated(nodes=1)
async def test_contact_with_another_newcomer_ends_the_errors(cluster):
    seed = cluster["n1"]
    await seed.lose()
    first = await cluster.add([seed])
    await trio.sleep(10)
    assert await fails_lists(first)
    second = await cluster.add([seed, first])
    await cluster.until(lambda: has_routes(first, routes_to(first, second)), 5)
