"""External nodes stay in their datacenter through upgrades, restarts and renames."""

import signal

import pytest

from shoal.client import Client
from shoal.simulations.processes.agent_process import COMMAND, AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.compatibility.archives import unpack
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

EAST, WEST = "10.1.0.9", "10.2.0.9"
EARLIER_RELEASES = ("0.1.0-build2", "0.1.0-build3", "0.2.0", "0.3.0", "0.4.0")


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    try:
        yield cluster
    finally:
        cluster.take_down()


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


def test_two_sites_keep_their_own_node_when_one_is_renamed(cluster):
    east = cluster.make("e1", "--datacenter", "east")
    west = cluster.make("w1", "--datacenter", "west")
    cluster.start_made()
    expect(cluster.agents, east=[], west=[])
    assert (register(east, EAST), register(west, WEST)) == (200, 200)
    expect(cluster.agents, east=[EAST], west=[WEST])
    west.kill()
    west.start("--datacenter", "pacific", join=[east.gossip])
    expect(cluster.agents, east=[EAST], pacific=[WEST])
    assert deregister(west) == 200
    expect(cluster.agents, east=[EAST], pacific=[])


@pytest.mark.long
def test_host_that_moves_takes_no_node_along_until_it_is_the_last(cluster):
    hosts = [cluster.make(name, "--datacenter", "east") for name in ("e1", "e2")]
    cluster.start_made()
    assert register(hosts[0], EAST) == 200
    expect(hosts, east=[EAST])
    hosts[0].kill()
    hosts[0].start("--datacenter", "west", join=[hosts[1].gossip])
    expect(hosts, east=[EAST], west=[])
    assert register(hosts[0], WEST) == 200
    expect(hosts, east=[EAST], west=[WEST])
    hosts[1].kill()
    hosts[1].start("--datacenter", "west", join=[hosts[0].gossip])
    expect(hosts, west=[WEST])


@pytest.mark.long
@pytest.mark.parametrize("released", ["0.1.0-build2", "0.5.0"], indirect=True)
def test_mixed_cluster_rejects_a_second_node_until_it_is_upgraded(released, cluster):
    old = cluster.make("old", "--datacenter", "east")
    old.command = released
    west = cluster.make("w1", "--datacenter", "west")
    cluster.start_made()
    assert register(old, EAST) == 200
    expect(cluster.agents, east=[EAST], west=[])
    assert (register(west, WEST), deregister(west), register(west, "10.2.0.8", "db2")) == (400, 200, 200)
    expect(cluster.agents, east=[EAST], west=["10.2.0.8"])
    old.kill()
    old.command = COMMAND
    old.start(join=[west.gossip])
    wait_until("the name is accepted", lambda: register(west, WEST) == 200, 30)
    expect(cluster.agents, east=[EAST], west=["10.2.0.8", WEST])


@pytest.mark.long
@pytest.mark.parametrize("released", ["0.5.0", "0.6.0"], indirect=True)
def test_released_member_that_joins_later_sees_the_nodes_with_unique_names(released, cluster):
    east = cluster.make("e1", "--datacenter", "east")
    west = cluster.make("w1", "--datacenter", "west")
    cluster.start_made()
    expect(cluster.agents, east=[], west=[])
    assert (register(east, EAST), register(west, WEST, "db2")) == (200, 200)
    old = cluster.make("old", "--datacenter", "east")
    old.command = released
    old.start(join=[east.gossip])
    expect(cluster.agents, east=[EAST], west=[WEST])


@pytest.mark.parametrize("source", ["data directory", pytest.param("backup", marks=pytest.mark.long)])
@pytest.mark.parametrize(
    "release", [*(pytest.param(one, marks=pytest.mark.long) for one in EARLIER_RELEASES), "0.5.0", "0.6.0"]
)
def test_stored_node_resolves_after_an_upgrade_that_renames_the_site(tmp_path, release, source):
    flags = ("--license", str(tmp_path / "first.license"), "--acl", "--consul-http", "127.0.0.1:0")
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", *flags))
    expected = unpack(release, source, agent, tmp_path)["state"]["external"]

    def listed():
        found = consul(agent).get("/v1/catalog/service/print")
        return [[one["Node"], one["Address"], one["ServicePort"]] for one in found]

    for datacenter in ("east", "atlantic"):
        try:
            agent.start("--datacenter", datacenter)
            wait_until("the node is listed", lambda: listed() == expected, 30)
            if release == "0.6.0":
                # Its data names the former datacenter, and the new name is saved a moment after the nodes have moved.
                # After a kill in between, the second rename would look for them under the former name.
                agent.send_signal(signal.SIGTERM)
                assert agent.wait_end() == 0
        finally:
            agent.kill()
