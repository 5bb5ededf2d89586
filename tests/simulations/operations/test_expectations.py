"""Expectations belong to the cluster, and decide what is down. They change no lookup."""

import pytest
import trio

from shoal.node.clock import unix_ms
from shoal.node.services import loss_records
from shoal.protocol.catalog.expectation import Expectation, Where
from shoal.simulations.operations import simulated
from tests.simulations.operations.fleet import VERDICT_S, add_ephemeral, findings
from tests.support.effort import long_cases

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
async def test_service_is_missing_only_where_it_is_expected(cluster):
    n1, *_ = await add_sites(cluster)
    await expect(n1, "app", datacenters=["DC1", "dc2"])
    await n1.node.register("app")
    assert await problems(cluster) == {("app", "dc2"): "down"}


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


# --- only what was asked is silenced ------------------------------------------------------------


async def lose_service(cluster, name, **settings):
    await (await add_ephemeral(cluster, name, **settings)).lose()
    await trio.sleep(VERDICT_S)


def record_counts(cluster):
    losses = [machine.node.catalog.losses for machine in cluster.running]
    return {len(one.records) + len(one.dismissals) + len(one.owners()) for one in losses}


@pytest.mark.parametrize("end", ["its check fails", "it is reaped", "its ephemeral host fails"])
@simulated()
async def test_expectation_says_nothing_about_other_datacenters(cluster, end):
    n1, n2, _ = await add_sites(cluster)
    await n1.node.register("app")
    await expect(n1, "app")
    if end == "its ephemeral host fails":
        await lose_service(cluster, "app", datacenter="dc2")
    else:
        await n2.node.register("app", checks=[REAPED])
        await trio.sleep(100 if end == "it is reaped" else 0)
    assert await problems(cluster) == {("app", "dc2"): "down"}
    await clear(n1, "app")
    assert await problems(cluster) == {("app", "dc2"): "down"}


@simulated()
async def test_replica_site_is_quiet_until_its_replica_fails(cluster):
    n1, n2, n3 = await add_sites(cluster)
    checks = [{"ttl": "1h"}]
    await n1.node.register("pg", tags=["master"], required_tags=["master"])
    await n2.node.register("pg", tags=["replica"], required_tags=["master"], checks=checks)
    await n2.node.heartbeat("pg")
    await n3.node.register("pg", tags=["master"], required_tags=["master"], checks=checks)  # it is on standby
    await expect(n1, "pg")
    assert await problems(cluster) == {}
    await n2.node.heartbeat("pg", "critical")
    assert await problems(cluster) == {("pg", "dc2"): "down"}


@pytest.mark.parametrize("is_said_first", [True, False])
@simulated(nodes=3)
async def test_ignored_jobs_leave_room_for_a_real_loss(cluster, monkeypatch, is_said_first):
    monkeypatch.setattr(loss_records, "LOSSES_MAX", 8)
    n1, _, n3 = cluster.machines
    if is_said_first:
        await expect(n1, "job-*", where="never")
    for number in range(8):
        await n3.node.register(f"job-{number}", checks=[REAPED])
    await trio.sleep(100)
    if is_said_first:
        assert record_counts(cluster) == {0}
    else:
        [full] = [one for one in (await n1.status())["findings"] if one["kind"] == "catalog-full"]
        assert "lost services" in full["summary"]
        await expect(n1, "job-*", where="never")
    await lose_service(cluster, "app")
    assert await findings(cluster) == [("service-lost", "app")]
    await clear(n1, "job-*")
    await n3.restart()
    await cluster.add()
    await cluster.converge()
    assert await problems(cluster) == {("app", "dc1"): "down"}


@pytest.mark.parametrize("scope", [{}, {"where": "anywhere"}, {"where": "never"}])
@pytest.mark.parametrize("ahead_h", [8, *long_cases(-8)])
@simulated(nodes=3)
async def test_clearing_retires_the_present_losses_and_no_later_one(cluster, ahead_h, scope):
    skewed = cluster["n3"]
    skewed.host.clock_offset_s += ahead_h * 3_600
    await lose_service(cluster, "app")
    await expect(skewed, "app", **scope)
    await clear(skewed, "app")
    await trio.sleep(SPREAD_S)
    assert await findings(cluster) == [("clock-skew",)]
    await lose_service(cluster, "app")
    assert ("service-lost", "app") in await findings(cluster)


@simulated(nodes=3)
async def test_tombstone_of_an_older_release_still_retires_earlier_losses(cluster):
    await lose_service(cluster, "app")
    tombstone = Expectation("app", Where.CLEARED, (), unix_ms())
    cluster["n1"].node.catalog.expectations.merge(tombstone.key, tombstone)
    assert await problems(cluster) == {}
    await lose_service(cluster, "app")
    assert await problems(cluster) == {("app", "dc1"): "down"}


# --- renames ------------------------------------------------------------------------------------


async def expected_in(machine):
    return {one["service"]: one["datacenters"] for one in (await machine.http(PATH)).json()["expectations"]}


@pytest.mark.parametrize("is_together", [False, True])
@simulated(nodes=2)
async def test_expectations_follow_a_renamed_datacenter(cluster, is_together):
    renamed = cluster.machines[:]
    remote = await cluster.add(datacenter="dc2")
    await cluster.converge()
    await expect(remote, "web", datacenters=["dc1", "dc2"])
    await expect(remote, "svc-n1", datacenters=["dc1"])
    await expect(remote, "job-*", where="never")
    await trio.sleep(SPREAD_S)
    for group in [renamed] if is_together else [[machine] for machine in renamed]:
        for machine in group:
            machine.settings["datacenter"] = "East"
            await machine.stop()
        for machine in group:
            await machine.start()
        await trio.sleep(10)
    assert await expected_in(remote) == {"job-*": [], "svc-n1": ["east"], "web": ["dc2", "east"]}
    assert await problems(cluster) == {}


@simulated(nodes=1)
async def test_expected_service_that_is_lost_pages_only_under_the_new_name(cluster):
    n1 = cluster["n1"]
    await expect(n1, "app")
    await n1.node.register("app", checks=[REAPED])
    await trio.sleep(100)
    n1.settings["datacenter"] = "east"
    await n1.restart()
    assert await problems(cluster) == {("app", "east"): "down"}


@simulated(nodes=2)
async def test_expectations_stay_when_a_host_moves_to_another_site(cluster):
    moved = await cluster.add(datacenter="dc2")
    await cluster.converge()
    await expect(moved, "app")
    moved.settings["datacenter"] = "dc1"
    await moved.restart()
    await trio.sleep(10)
    assert await expected_in(moved) == {"app": ["dc2"]}
