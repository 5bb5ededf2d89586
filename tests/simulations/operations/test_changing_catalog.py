"""What clients see while deploys fill the catalog, and when members return with other services than they had."""

import sqlite3
from contextlib import asynccontextmanager, closing

import pytest
import trio

from shoal.node.runtime.host import running_on
from shoal.protocol.swim.members import fact_store
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def register(machine, service, *ids):
    with running_on(machine.host):
        for id in ids:
            await machine.node.register(service, 80, id=id, checks=[{"ttl": "1h", "status": "passing"}])


async def deregister(machine, *ids):
    for id in ids:
        assert (await machine.consul(f"/v1/agent/service/deregister/{id}", "PUT")).status == 200


def numbered(prefix, count):
    return [f"{prefix}-{number}" for number in range(count)]


async def passing(machine, service):
    """Return the IDs of the passing instances, or None for an error."""
    reply = await machine.consul(f"/v1/health/service/{service}?passing")
    return [one["Service"]["ID"] for one in reply.json()] if reply.status == 200 else None


async def findings(machine):
    return {one["kind"]: one["severity"] for one in reversed((await machine.status())["findings"])}


@asynccontextmanager
async def watching(machine, service, member):
    """Collect a member's status and the passing instances of a service after every change to the catalog."""
    seen = []

    async def watch():
        state = None
        while True:
            current = (machine.node.catalog.topics.newest, machine.statuses().get(member))
            if current != state:
                state = current
                seen.append((current[1], await passing(machine, service)))
            await trio.sleep(0.005)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(watch)
        yield seen
        nursery.cancel_scope.cancel()


@pytest.fixture
def limit(monkeypatch):
    monkeypatch.setattr(fact_store, "FACTS_TOTAL_MAX", 200)


@simulated(nodes=6)
async def test_tombstones_of_deploys_displace_no_instance(cluster, limit):
    for machine in cluster.machines:
        await register(machine, "db", *numbered("db", 4))
        await register(machine, "app", *numbered("v0", 5))
    for deploy in range(6):
        for machine in cluster.machines:
            await register(machine, "app", *numbered(f"v{deploy + 1}", 5))
            await deregister(machine, *numbered(f"v{deploy}", 5))
        await trio.sleep(5)
    newcomer = await cluster.add()
    await trio.sleep(15)
    for machine in cluster.machines:
        assert len(await passing(machine, "db")) == 24
        assert set(await passing(machine, "app")) == set(numbered("v6", 5))
    assert await findings(newcomer) == {}


@pytest.mark.parametrize("departure", ["leave", "crash"])
@simulated(nodes=2)
async def test_departed_members_displace_no_instance(cluster, limit, departure):
    n1, n2 = cluster.machines
    await register(n1, "db", *numbered("db", 40))
    for _ in range(5):
        worker = await cluster.add()
        await register(worker, "job", *numbered("job", 20))
        await trio.sleep(5)
        await getattr(worker, departure)()
        await trio.sleep(10)
    assert len(await passing(n2, "db")) == 40
    assert (await n2.dig("unknown.service.consul"))[0] == "NXDOMAIN"
    assert "catalog-full" not in await findings(n2)


@simulated(nodes=3)
async def test_a_full_catalog_is_reported_and_denies_nothing(cluster, limit):
    n1, n2, n3 = cluster.machines
    await register(n1, "db", *numbered("db", 40))
    await register(n2, "app", *numbered("app", 40))
    await trio.sleep(10)
    assert await findings(n3) == {"catalog-full": "warning"}
    assert not n3.node.is_partial

    await register(n2, "extra", *numbered("extra", 30))
    await trio.sleep(10)
    syncs = n3.node.engine.counters.syncs
    await trio.sleep(60)
    assert n3.node.engine.counters.syncs - syncs <= 6, "no sync can repair it"
    assert (await n3.dig("svc-n2.service.consul"))[0] == "SERVFAIL"
    assert (await findings(n3))["catalog-full"] == "critical"

    await deregister(n2, *numbered("extra", 30), *numbered("app", 20))
    await cluster.converge(20)
    assert await n3.dig("svc-n2.service.consul") == ("NOERROR", [n2.address])
    await trio.sleep(10)  # the other members' reports are cached
    assert await findings(n3) == {}


@pytest.mark.parametrize("has_tcp", [True, False])
@simulated(nodes=5)
async def test_ids_that_were_reused_during_a_split_are_not_denied(cluster, has_tcp):
    n1, *_, n5 = cluster.machines
    await register(n5, "app", *numbered("app", 3))
    await deregister(n5, *numbered("app", 3))
    await trio.sleep(10)
    cluster.links.split("n4", "n5")
    await trio.sleep(15)
    await register(n5, "app", *numbered("app", 3))
    await trio.sleep(15)
    async with watching(n1, "app", "n5") as seen:
        cluster.links.heal()
        if not has_tcp:
            cluster.links.block("n4", "tcp")
            cluster.links.block("n5", "tcp")
        await cluster.until(lambda: n1.statuses()["n5"] == "alive")
        await trio.sleep(10 if has_tcp else 20)
    assert ("alive", []) not in seen
    assert seen[-1] == ("alive", numbered("app", 3))


@pytest.mark.parametrize("tags", [{}, {"new": "record"}])
@simulated(nodes=5)
async def test_an_instance_that_was_removed_during_a_split_does_not_pass_again(cluster, tags):
    n1, *_, n5 = cluster.machines
    await register(n5, "app", "old")
    await trio.sleep(5)
    cluster.links.split("n4", "n5")
    await trio.sleep(15)
    await deregister(n5, "old")
    with running_on(n5.host):
        await n5.node.set_tags(tags)
    await trio.sleep(15)
    async with watching(n1, "app", "n5") as seen:
        cluster.links.heal()
        await cluster.converge()
    assert not any(ids for _, ids in seen)


@pytest.mark.parametrize("departure", ["leave", "lose"])
@simulated(nodes=3)
async def test_a_returning_host_lists_no_dead_or_removed_instance(cluster, departure):
    n1, n2, _ = cluster.machines
    host = await cluster.add()
    await register(host, "app", "removed")
    with running_on(host.host):
        await host.node.register("app", 80, id="dead", checks=[{"ttl": "20s", "status": "passing"}])
    await trio.sleep(5)
    assert await passing(n1, "app") == ["dead", "removed"]
    await getattr(host, departure)()
    await trio.sleep(60)
    with closing(sqlite3.connect(host.data_dir / "state.db")) as database, database:
        assert database.execute("DELETE FROM services WHERE id = 'removed'").rowcount == 1  # as if its file was removed
    async with watching(n1, "app", "n4") as seen:
        await host.start([n2])
        await trio.sleep(3)
    assert not any(ids for _, ids in seen)
    assert await passing(n1, "svc-n4") == ["svc-n4"]
    if departure == "leave":
        assert all(ids == [] for _, ids in seen), "like any join, it causes no errors"


@simulated(nodes=3)
async def test_a_plain_restart_keeps_every_instance_listed(cluster):
    n1, _, n3 = cluster.machines
    await register(n3, "app", *numbered("app", 10))
    with running_on(n3.host):
        for id in numbered("app", 10):
            await n3.node.heartbeat(id, "passing")
    await trio.sleep(5)
    async with watching(n1, "app", "n3") as seen:
        await n3.restart()
        await trio.sleep(10)
    assert all(ids == numbered("app", 10) for _, ids in seen)


@pytest.mark.parametrize("blocked", ["n1", "n3"])
@simulated(nodes=3)
async def test_a_rebooted_member_with_fewer_facts_is_listed_without_tcp(cluster, blocked):
    n1, _, n3 = cluster.machines
    with running_on(n3.host):
        n3.node.driver.publish(b"not stored", b"value")
    await trio.sleep(5)
    cluster.links.block(blocked, "tcp")
    await n3.reboot(30)
    await cluster.until(lambda: passing(n1, "svc-n3"), 30)
