"""Expectations belong to the cluster, and decide what is down. They change no lookup."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

PATH = "/v1/cluster/expectations"
SPREAD_S = 3
REAPED = {"ttl": "5s", "deregister_critical_service_after": "1m"}


async def expect(machine, name, **body):
    reply = await machine.http(f"{PATH}/{name}", "PUT", body)
    assert reply.status == 200, reply.body


async def clear(machine, name):
    assert (await machine.http(f"{PATH}/{name}", "DELETE")).status == 200


async def problems(cluster):
    """Return the state of each problem, after checking that all nodes agree, and that their status does."""
    await trio.sleep(SPREAD_S)
    found = []
    for machine in cluster.running:
        listed = (await machine.http("/v1/cluster/services")).json()["problems"]
        found.append({(one["name"], one["datacenter"]): one["state"] for one in listed})
        status = await machine.status()
        down = {name for (name, _), state in found[-1].items() if state == "down"}
        assert (status["services"]["down"], status["verdict"] == "critical") == (len(down), bool(down))
        assert len([one for one in status["findings"] if one["severity"] == "critical"]) <= len(found[-1])
    assert all(one == found[0] for one in found)
    return found[0]


async def add_sites(cluster):
    machines = [await cluster.add(datacenter=name) for name in ("dc1", "dc2", "dc3")]
    await cluster.converge()
    return machines


@pytest.mark.parametrize("end", ["deregister", "leave", "maintenance"])
@simulated(nodes=3)
async def test_expected_service_is_down_however_it_went(cluster, end):
    n1, _, n3 = cluster.machines
    await n3.node.register("App")
    await expect(n1, "APP")
    assert await problems(cluster) == {}
    if end == "maintenance":
        await n3.http("/v1/cluster/maintenance", "PUT", {"enabled": True})
    else:
        await (n3.leave() if end == "leave" else n3.node.deregister("App"))
    assert await problems(cluster) == {("app", "dc1"): "down"}
    [finding] = (await n1.status())["findings"]
    assert "is expected" in finding["summary"]
    assert "shoal expect app --clear" in finding["advice"]
    assert await n1.dig("app.service.consul") == ("NXDOMAIN", [])
    await clear(cluster["n2"], "app")
    assert await problems(cluster) == {}


@simulated()
async def test_service_is_down_only_where_it_is_expected(cluster):
    n1, _, n3 = await add_sites(cluster)
    await n3.node.register("app", checks=[{"ttl": "1h"}])
    await expect(n1, "app", datacenters=["DC1", "dc2"])
    await n1.node.register("app")
    assert await problems(cluster) == {("app", "dc2"): "down", ("app", "dc3"): "degraded"}


@pytest.mark.parametrize("scope", [{"where": "anywhere"}, {"datacenters": ["dc1"]}])
@simulated()
async def test_required_tags_apply_in_the_same_scope(cluster, scope):
    machines = await add_sites(cluster)
    for machine, role in zip(machines, ("master", "replica", "replica"), strict=True):
        await machine.node.register("pg", tags=[role], required_tags=["master"])
    assert await problems(cluster) == {("pg", "dc2"): "down", ("pg", "dc3"): "down"}
    await expect(machines[1], "pg", **scope)
    assert await problems(cluster) == {}
    await machines[0].node.deregister("pg")
    assert set((await problems(cluster)).values()) == {"down"}
    assert len((await machines[2].status())["findings"]) == 1


@simulated(nodes=3)
async def test_prefix_silences_jobs_but_not_a_service_that_is_expected(cluster):
    n1, n2, n3 = cluster.machines
    await expect(n1, "job-*", where="never")
    await expect(n1, "job-server")
    for name in ("job-1", "job-server", "jobs"):
        await n3.node.register(name, checks=[REAPED])
        await n3.node.heartbeat(name)
    unsilenced = {("job-server", "dc1"): "down", ("jobs", "dc1"): "down"}
    for _ in ("critical", "reaped"):
        await trio.sleep(50)
        assert await problems(cluster) == unsilenced
    await clear(n2, "job-*")
    assert await problems(cluster) == unsilenced
    events = [(one["event"], one["name"]) for one in await n1.journal("kind=admin")]
    assert {("expectation-set", "job-*"), ("expectation-set", "job-server")} <= set(events)


@simulated(nodes=3)
async def test_expectations_outlive_every_host_and_an_old_disk_revives_none(cluster):
    n1, n2, parked = cluster.machines
    await expect(n1, "kept", where="never")
    await expect(n1, "old", where="never")
    await trio.sleep(SPREAD_S)
    await parked.leave()
    await clear(n2, "old")
    for machine in (n1, n2):
        await cluster.add()
        await cluster.converge()
        await trio.sleep(SPREAD_S)
        await machine.lose()
        await trio.sleep(30)
    for machine in cluster.running:
        await machine.reboot(1)
    await parked.start(cluster.running)
    await cluster.converge()
    await trio.sleep(15)
    for machine in cluster.running:
        assert [one["service"] for one in (await machine.http(PATH)).json()["expectations"]] == ["kept"]


@pytest.mark.parametrize(
    ("name", "body"),
    [
        ("job-*", {}),
        ("a*b", {"where": "never"}),
        ("consul", {}),
        ("x" * 256, {}),
        ("app", {"datacenters": []}),
        ("app", {"datacenters": [""]}),
        ("app", {"datacenters": [f"dc{number}" for number in range(17)]}),
        ("app", {"where": "anywhere", "datacenters": ["dc1"]}),
        ("app", {"where": "cleared"}),
    ],
)
@simulated(nodes=1)
async def test_invalid_expectation_is_rejected(cluster, name, body):
    n1 = cluster["n1"]
    assert (await n1.http(f"{PATH}/{name}", "PUT", body)).status == 400
    assert (await n1.http(f"{PATH}/{name}", "DELETE")).status == 404
    assert (await n1.http(PATH)).json() == {"expectations": []}
