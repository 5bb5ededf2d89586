"""A load balancer drops the route of every service that the list of names omits."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def deregister_all(machine):
    for service_id in (await machine.consul("/v1/agent/services")).json():
        await machine.node.deregister(service_id)


async def form_with_proxy(cluster, *, offers_metrics):
    """Return a machine that runs none of the users' services, in a cluster of three."""
    for _ in range(3):
        proxy = await cluster.add()
    await cluster.converge()
    await deregister_all(proxy)
    if offers_metrics:
        await proxy.node.register("shoal", 4646)
    await trio.sleep(10)
    return proxy


async def list_names(machine):
    return [
        await machine.consul("/v1/catalog/services"),
        await machine.consul("/v1/catalog/services?stale&filter=ServiceName!=db"),
        await machine.http("/v1/services"),
    ]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("offers_metrics", [False, True])
@simulated()
async def test_agent_that_is_cut_off_lists_the_service_or_fails(cluster, offers_metrics, restarts):
    proxy = await form_with_proxy(cluster, offers_metrics=offers_metrics)
    cluster.links.split(proxy.name)
    if restarts:
        await proxy.lose()
        await proxy.start()
    heal_at = trio.current_time() + 40
    while trio.current_time() < heal_at + 20:
        if trio.current_time() >= heal_at:
            cluster.links.heal()
        for response in await list_names(proxy):
            assert response.status == 500 or "web" in str(response.json())
        await trio.sleep(0.25)
    assert {response.status for response in await list_names(proxy)} == {200}


@simulated()
async def test_agent_that_is_cut_off_does_not_list_only_a_local_service(cluster):
    proxy = await form_with_proxy(cluster, offers_metrics=True)
    await proxy.node.register("cache", 6379)
    cluster.links.split(proxy.name)
    await trio.sleep(40)
    assert proxy.node.is_partial
    assert {response.status for response in await list_names(proxy)} == {500}
    assert (await proxy.consul("/v1/health/service/cache")).json()


@simulated()
async def test_list_without_services_is_not_cached_beyond_a_complete_view(cluster):
    proxy = await form_with_proxy(cluster, offers_metrics=True)
    for machine in cluster.machines[:-1]:
        await deregister_all(machine)
    await trio.sleep(5)
    assert {response.status for response in await list_names(proxy)} == {200}
    cluster.links.split(proxy.name)
    await trio.sleep(40)
    assert {response.status for response in await list_names(proxy)} == {500}
