"""The agent sends the dashboard every state that it shows: of the services now, and of node checks in the past."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


@simulated(nodes=2)
async def test_service_list_has_each_state(cluster):
    n1, n2 = cluster.machines
    await n2.node.register("Web")
    await n2.node.register("sick", checks=[{"ttl": "1h"}])
    await n2.node.register("batch", checks=[{"ttl": "1h"}])
    await n2.node.register("cache")
    await n2.consul("/v1/agent/service/maintenance/cache?enable=true", "PUT")
    await n1.http("/v1/cluster/expectations/batch", "PUT", {"where": "never"})
    await trio.sleep(3)
    services = (await n1.http("/v1/cluster/services")).json()["services"]
    states = {one["name"]: one["state"] for one in services}
    wanted = {"Web": "passing", "sick": "down", "batch": "uncounted", "cache": "maintenance"}
    assert {name: states[name] for name in wanted} == wanted


async def node_checks(machine, since):
    listed = (await machine.http(f"/v1/cluster/journal?kind=check&states=true&since={since}")).json()["node_checks"]
    return {(one["node"], one["datacenter"], one["id"]): one["status"] for one in listed}


async def report_external(machine, status):
    body = {"Node": "n2", "Address": "10.9.9.9", "Check": {"CheckID": "disk", "Status": status}}
    assert (await machine.consul("/v1/catalog/register", "PUT", body)).status == 200


@simulated(nodes=2)
async def test_node_checks_are_those_of_the_requested_time(cluster):
    """An external node in another datacenter has a member's name, and a check with the same ID."""
    n1, n2 = cluster.machines
    far = await cluster.add(datacenter="dc2")
    await cluster.converge()
    await n2.consul("/v1/agent/check/register", "PUT", {"Name": "disk", "TTL": "1h", "Status": "warning"})
    await n2.node.register("web", checks=[{"ttl": "1h"}])
    await report_external(far, "critical")
    await trio.sleep(20)
    failing = {("n2", "", "disk"): "warning", ("n2", "dc2", "disk"): "critical"}
    assert await node_checks(n1, "10s") == failing

    await n2.consul("/v1/agent/check/deregister/disk", "PUT")
    await report_external(far, "passing")
    await trio.sleep(10)
    assert await node_checks(n1, "20s") == failing
    assert await node_checks(n1, "2s") == {}
    assert await node_checks(n1, "1h") == {}
