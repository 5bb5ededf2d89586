"""Clients send their tokens to the service `consul`, so only agents are listed under it."""

import pytest
import trio

from shoal.simulations.operations import simulated

OTHER = "192.0.2.66"
LISTINGS = ("health/service/consul", "catalog/service/CONSUL", "query/consul/execute")


@pytest.mark.slow
@simulated(nodes=2)
async def test_registration_as_consul_succeeds_and_is_not_listed(cluster):
    n1, n2 = cluster.machines
    for number, name in enumerate(("consul", "Consul")):
        local = {"ID": f"x{number}", "Name": name, "Address": OTHER, "Port": 8500}
        assert (await n1.consul("/v1/agent/service/register", "PUT", local)).status == 200
    external = {"Node": "outside", "Address": OTHER, "Service": {"ID": "x", "Service": "consul"}}
    assert (await n1.consul("/v1/catalog/register", "PUT", external)).status == 200
    await trio.sleep(2)
    assert OTHER.encode() in (await n1.consul("/v1/agent/services")).body
    for machine in (n1, n2):
        for name in ("consul.service", "consul.query", "_consul._tcp.service", "gossip.shoal.service"):
            assert (await machine.dig(f"{name}.consul")).records == [n1.address, n2.address]
        for path in LISTINGS:
            body = (await machine.consul(f"/v1/{path}")).body.decode()
            assert n2.address in body
            assert OTHER not in body
        for path in ("cluster/services/consul", "service/consul", "cluster/targets?service=consul"):
            reply = await machine.http(f"/v1/{path}")
            assert (reply.status, OTHER.encode() in reply.body) == (200, False)


@pytest.mark.slow
@simulated(nodes=1)
async def test_no_tag_or_service_name_spells_an_agents_name(cluster):
    (n1,) = cluster.machines
    for name in ("_http", "_consul._http"):
        await n1.node.register(name, 80, address=OTHER, tags=["_consul", "_shoal", "_other"])
    assert (await n1.dig("_other._http.service.consul")).records == [OTHER]
    for name in ("_consul._http.service", "_shoal._http.service", "_consul._http.query"):
        assert (await n1.dig(f"{name}.consul")).records == []
