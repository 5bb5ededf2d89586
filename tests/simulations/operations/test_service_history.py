"""The journal says why an instance was removed, and the detailed node list has datacenters and the tags of roles."""

import pytest
import trio

from shoal.simulations.operations import simulated

pytestmark = pytest.mark.slow


@simulated(nodes=3)
async def test_only_an_unrequested_deregistration_has_a_reason(cluster):
    n1, n2, n3 = cluster.machines
    await n2.node.register("Reaped", checks=[{"ttl": "5s", "deregister_critical_service_after": "1m"}])
    await n2.node.register("retired", checks=[{"ttl": "5s"}])
    await n3.node.register("abandoned")
    await trio.sleep(100)
    await n2.node.deregister("retired")
    await n3.node.leave(on_error=True)
    await trio.sleep(3)
    for machine, detail in ((n1, ""), (n2, ": TTL of 5s expired")):
        entries = (await machine.http("/v1/cluster/journal?kind=service")).json()["entries"]
        reasons = {one["name"]: one.get("reason") for one in entries if one["event"] == "service-deregister"}
        assert reasons["Reaped"] == f"its check stayed critical{detail}"
        assert reasons["abandoned"] == "its program ended with an error"
        assert reasons["retired"] is None


@simulated(nodes=2)
async def test_nodes_have_their_datacenter_and_the_tags_of_roles(cluster):
    n1, n2 = cluster.machines
    await n2.node.register("pg", tags=["replica"], required_tags=["master"])
    await n2.node.register("web", tags=["http"])
    await trio.sleep(3)
    nodes = (await n1.http("/v1/cluster/nodes?detail=true")).json()["nodes"]
    assert [one.get("service_tags") for one in nodes] == [None, {"pg": ["replica"]}]
    assert [one["datacenter"] for one in nodes] == ["dc1", "dc1"]
    entries = (await n1.http("/v1/cluster/journal?kind=member")).json()["entries"]
    assert {(one["name"], one["datacenter"]) for one in entries} >= {("n2", "dc1")}
