"""What clients see of a member that restarts while some of its values are in its peers' overflow stores."""

import pytest
import trio

from shoal.protocol.swim.members import fact_overflow, fact_store
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow

LIMIT = 40
REPAIR_S = 10


@pytest.fixture(autouse=True)
def small_store(monkeypatch):
    monkeypatch.setattr(fact_store, "FACTS_TOTAL_MAX", LIMIT)
    monkeypatch.setattr(fact_store, "OLD_MIN_S", 0.0)


async def register(machine, service, count):
    for number in range(count):
        body = {"name": service, "id": f"{service}-{number}"}
        assert (await machine.http("/v1/cluster/registrations", "PUT", body)).status == 200


async def deregister_unnoticed(cluster, machine, service, count):
    """Remove instances, and lose their tombstones in a crash before any peer has them."""
    await trio.sleep(REPAIR_S)
    cluster.links.unplug(machine.name)
    for number in range(count):
        assert (await machine.http(f"/v1/cluster/registrations/{service}-{number}", "DELETE")).status == 200
    await machine.crash()
    cluster.links.heal()
    await machine.start()
    await trio.sleep(REPAIR_S)


async def count_passing(machine, service):
    """Return the number of passing instances, or None for an error."""
    reply = await machine.consul(f"/v1/health/service/{service}?passing")
    return len(reply.json()) if reply.status == 200 else None


@pytest.mark.parametrize(
    ("limit", "forgotten", "restored"),
    [(LIMIT, LIMIT, 1), (700, 1_400, 1), (LIMIT, 5, 2 * LIMIT)],
    ids=["capacity returns", "too many to send directly", "main store stays at its limit"],
)
@simulated(nodes=3)
async def test_instances_that_a_restart_forgot_are_deleted(cluster, monkeypatch, limit, forgotten, restored):
    monkeypatch.setattr(fact_store, "FACTS_TOTAL_MAX", limit)
    n1, n2, n3 = cluster.machines
    await register(n2, "old", forgotten)
    await register(n2, "new", restored)
    await deregister_unnoticed(cluster, n2, "old", forgotten)
    for machine in (n1, n3):
        assert not machine.node.is_partial
        assert await count_passing(machine, "old") == 0
        assert await count_passing(machine, "new") == restored


@simulated(nodes=3)
async def test_instances_that_a_restart_forgot_are_deleted_in_a_full_catalog(cluster, monkeypatch):
    monkeypatch.setattr(fact_overflow, "OVERFLOW_SIZE_MAX", 2_000)
    n1, n2, _ = cluster.machines
    await register(n2, "old", 5)
    await register(n2, "new", 2 * LIMIT)
    await deregister_unnoticed(cluster, n2, "old", 5)
    assert n1.node.membership.facts.is_full
    assert not await count_passing(n1, "old")
    assert await count_passing(n1, "new")
