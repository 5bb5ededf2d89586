"""External nodes stay in their datacenter through upgrades, restarts and renames."""

import pytest

from shoal.benchmarks.release import releases_since
from shoal.simulations.processes.agent_process import COMMAND, AgentProcess
from tests.compatibility.archives import unpack
from tests.compatibility.external_nodes import EAST, WEST, consul, deregister, expect, register
from tests.support.effort import long_except_last
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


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
@pytest.mark.parametrize("released", releases_since("0.5.0"), indirect=True)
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
@pytest.mark.parametrize("release", long_except_last(4, releases_since("0.1.0-build2")))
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
        finally:
            agent.kill()
