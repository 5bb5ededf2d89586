"""A node doubts only the datacenters in which it may be missing members."""

import pytest
import trio

from shoal.protocol.swim.peer_table import GIVE_UP_S
from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


async def form(cluster, *datacenters):
    for datacenter in datacenters:
        await cluster.add(datacenter=datacenter)
    await cluster.converge()
    await trio.sleep(5)
    return cluster.machines


async def doubted(machine):
    """Return the datacenters for which a lookup of an unknown service is an error."""
    names = ("dc1", "dc2", "dc3")
    return {name for name in names if (await machine.consul(f"/v1/health/service/none?dc={name}")).status != 200}


@simulated(reap_after=120)
async def test_one_host_site_serves_its_own_without_its_uplink(cluster):
    site, *_ = await form(cluster, "dc1", "dc2", "dc2", "dc3")
    cluster.links.unplug(site.name)
    for wait_s in (40, 200):  # before and after the others are reaped
        await trio.sleep(wait_s)
        assert site.node.is_isolated
        assert await doubted(site) == {"dc2", "dc3"}
        assert (await site.consul("/v1/status/leader")).json()
        assert (await site.http("/v1/cluster/services/none")).status == 503, "this lookup spans all datacenters"
    cluster.links.heal()
    await cluster.converge()
    assert not await doubted(site)


@simulated()
async def test_one_host_site_serves_its_own_after_a_restart_without_its_uplink(cluster):
    site, *_ = await form(cluster, "dc1", "dc2", "dc2", "dc3")
    cluster.links.unplug(site.name)
    await site.restart()
    await trio.sleep(GIVE_UP_S)
    assert await doubted(site) == {"dc2", "dc3"}


@simulated(reap_after=120)
async def test_host_that_lost_its_neighbor_doubts_its_own_datacenter(cluster):
    host, *_ = await form(cluster, "dc1", "dc1", "dc2", "dc3")
    cluster.links.unplug(host.name)
    # After `isolation_grace`, Consul's API serves what the host has, so that templates do not fail for good.
    for wait_s, failing in ((40, {"dc1", "dc2", "dc3"}), (200, {"dc2", "dc3"})):
        await trio.sleep(wait_s)
        assert await doubted(host) == failing
        assert (await host.http("/v1/cluster/services/none?resolve_in=dc1")).status == 503
        assert not (await host.consul("/v1/status/leader")).json()


@simulated()
async def test_loss_of_the_largest_datacenter_leaves_the_others_trusted(cluster):
    one, *_ = await form(cluster, "dc1", "dc3", "dc2", "dc2", "dc2")
    cluster.links.split("n1", "n2")
    await cluster.until(lambda: one.node.is_partial)
    assert await doubted(one) == {"dc2"}


@simulated()
async def test_new_node_doubts_its_own_datacenter_until_it_joins(cluster):
    await form(cluster, "dc2")
    cluster.links.unplug("n1")
    new = await cluster.add(datacenter="dc1")
    await trio.sleep(20)
    assert "dc1" in await doubted(new)
