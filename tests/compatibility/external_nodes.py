"""Registering an external database with real agents, and waiting until they list it."""

from shoal.client import Client
from tests.support.polling import wait_until

EAST, WEST = "10.1.0.9", "10.2.0.9"


def consul(agent):
    return Client(agent.listening["consul_http"], agent.token)


def register(agent, address, node="db1"):
    check = {"CheckID": "up", "ServiceID": "db", "Status": "passing"}
    body = {"Node": node, "Address": address, "Service": {"Service": "db"}, "Check": check}
    return consul(agent).exchange("PUT", "/v1/catalog/register", {}, body).status


def deregister(agent):
    return consul(agent).exchange("PUT", "/v1/catalog/deregister", {}, {"Node": "db1"}).status


def expect(agents, **addresses):
    """Wait until all agents list these passing instances, each with its check, by datacenter."""

    def listed(agent, datacenter):
        found = consul(agent).get("/v1/health/service/db", {"dc": datacenter, "passing": "1"})
        return sorted(one["Node"]["Address"] for one in found if one["Checks"])

    def agrees(agent):
        known = consul(agent).get("/v1/catalog/datacenters")
        return all(name in known and listed(agent, name) == wanted for name, wanted in addresses.items())

    wait_until(f"all list {addresses}", lambda: all(map(agrees, agents)), 30)
