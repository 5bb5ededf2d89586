"""Nodes that stop and return: their services return with them, and what was removed meanwhile does not."""

import signal
from collections.abc import Callable, Iterator
from functools import partial

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import get, put, running_consul_cluster, wait_catalog
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

RETURNED_WITHIN_S = 10.0
"""How long it takes at most until a returned node is in the others' catalogs with all it has."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes, each with one service."""
    with running_consul_cluster(tmp_path_factory.mktemp("return"), 3) as trio:
        for agent in trio.agents:
            put(agent, "agent/service/register", {"Name": agent.name, "Check": {"TTL": "1h", "Status": "passing"}})
        for agent in trio.agents:
            wait_catalog("all have all", agent, "catalog/services", lambda found: len(found) == 4)
        yield trio


def shows(seer: AgentProcess, name: str) -> bool:
    """Return whether a node's service is in a catalog with its check, and the node itself is passing."""
    entries = get(seer, f"health/service/{name}")
    checks = {check["CheckID"]: check["Status"] for entry in entries for check in entry["Checks"]}
    return set(checks) == {"serfHealth", f"service:{name}"} and checks["serfHealth"] == "passing"


def wait_all(seers: list[AgentProcess], what: str, is_so: Callable[[AgentProcess], object]) -> None:
    """Wait until a condition holds at each of some nodes."""
    for seer in seers:
        wait_until(f"{seer.name} {what}", partial(is_so, seer), RETURNED_WITHIN_S)


def names(agent: AgentProcess) -> set[str]:
    """Return the names of the services in an agent's catalog."""
    return set(get(agent, "catalog/services")) - {"consul"}


def test_services_return_after_an_eviction(cluster: Cluster) -> None:
    first, victim = cluster.agent("n1"), cluster.agent("n2")
    victim.kill()
    cluster.wait_seen("n2", "failed")
    assert get(first, "health/service/n2", passing="1") == []
    put(first, "agent/force-leave/n2")
    wait_all([first, cluster.agent("n3")], "has it no more", lambda seer: names(seer) == {"n1", "n3"})
    victim.start(join=[first.gossip])
    wait_all(cluster.agents, "has it again", lambda seer: shows(seer, "n2") and names(seer) == {"n1", "n2", "n3"})


def test_services_return_after_a_leave_and_a_prune(cluster: Cluster) -> None:
    """A node that left and was pruned joins again with its services, and with those that it registered meanwhile."""
    first, leaver = cluster.agent("n1"), cluster.agent("n2")
    leaver.send_signal(signal.SIGINT)
    leaver.wait_end()
    wait_until("n1 has it no more", lambda: names(first) == {"n1", "n3"})
    put(first, "agent/force-leave/n2", prune="1")
    cluster.wait_seen("n2", "")
    leaver.start(join=[first.gossip])
    put(leaver, "agent/check/warn/service:n2", note="back")
    wait_all(
        cluster.agents,
        "has it again",
        lambda seer: [check["Output"] for check in get(seer, "health/checks/n2")] == ["back"],
    )
    put(leaver, "agent/check/pass/service:n2")


def test_services_removed_while_a_node_was_stopped_do_not_return(cluster: Cluster) -> None:
    first, second, sleeper = cluster.agents
    put(first, "agent/service/register", {"Name": "short-lived"})
    wait_until("n3 has it", lambda: "short-lived" in names(sleeper))
    sleeper.send_signal(signal.SIGSTOP)
    cluster.wait_seen("n3", "failed")
    put(first, "agent/service/deregister/short-lived")
    put(first, "agent/service/register", {"Name": "n1", "Tags": ["new"], "Check": {"TTL": "1h"}})
    wait_until("n2 has it no more", lambda: "short-lived" not in names(second))
    sleeper.send_signal(signal.SIGCONT)
    everybody = {"n1", "n2", "n3"}
    wait_all(cluster.agents, "lists what there is", lambda seer: names(seer) == everybody)
    wait_all(cluster.agents, "has what is new", lambda seer: get(seer, "catalog/services")["n1"] == ["new"])
    for name in sorted(everybody):
        wait_all(cluster.agents, f"shows {name}", partial(shows, name=name))
