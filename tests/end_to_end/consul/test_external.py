"""External nodes on real agents: registered at one, shown by all, changed at any, and kept when that agent is gone."""

from collections.abc import Iterator
from typing import Any

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import consul, running_consul_cluster, wait_catalog

pytestmark = pytest.mark.end_to_end

SEEN_TIMEOUT_S = 20.0
"""How long the cluster takes at most until a change is everywhere, also when a member was killed."""
DB: dict[str, Any] = {
    "Node": "Db1",
    "Address": "10.0.0.9",
    "NodeMeta": {"rack": "r1"},
    "Service": {"Service": "pg", "Port": 5432},
    "Check": {"Name": "alive", "Status": "passing", "ServiceID": "pg"},
}


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes."""
    with running_consul_cluster(tmp_path_factory.mktemp("external"), 3, "--restart-grace", "0") as trio:
        yield trio


def write(agent: AgentProcess, verb: str, body: Any) -> None:
    """Change the catalog; fail unless the change is answered with 200."""
    reply = consul(agent, "PUT", f"catalog/{verb}", None, body)
    assert (reply.status, reply.json()) == (200, True), reply


def ports(entries: list[dict[str, Any]]) -> list[int]:
    """Return the ports of a service's instances."""
    return [entry["Service"]["Port"] for entry in entries]


def test_external_node_belongs_to_all_agents(cluster: Cluster) -> None:
    """Every agent shows and changes an external node.

    It stays when an agent that wrote it is evicted, and once it is removed it does not return with that agent.
    """
    first, second, third = (cluster.agent(name) for name in ("n1", "n2", "n3"))
    path = "health/service/pg"
    write(third, "register", DB)
    for agent in cluster.agents:
        wait_catalog("it is there", agent, path, lambda found: ports(found) == [5432], SEEN_TIMEOUT_S)
    wait_catalog("by its name in any case", first, "catalog/node/db1", lambda found: found["Node"]["Node"] == "Db1")

    write(second, "register", {**DB, "Service": {"Service": "pg", "Port": 5433}})
    for agent in (first, third):
        wait_catalog("the later one counts", agent, path, lambda found: ports(found) == [5433], SEEN_TIMEOUT_S)

    second.kill()
    wait_catalog("n2 has failed", first, "health/state/critical", bool, SEEN_TIMEOUT_S)
    reply = consul(first, "PUT", "agent/force-leave/n2", {"prune": "true"})
    assert reply.status == 200
    wait_catalog("n2 is off the list", third, "catalog/nodes", lambda found: len(found) == 3, SEEN_TIMEOUT_S)
    wait_catalog("Db1 is still there", third, path, lambda found: ports(found) == [5433], SEEN_TIMEOUT_S)

    write(third, "deregister", {"Node": "db1"})
    second.start(join=[first.gossip])
    cluster.wait_all_alive()
    for agent in cluster.agents:
        wait_catalog("it is gone for good", agent, "catalog/node/Db1", lambda found: found is None, SEEN_TIMEOUT_S)
        wait_catalog("its service too", agent, path, lambda found: found == [], SEEN_TIMEOUT_S)
