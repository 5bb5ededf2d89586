"""External nodes stay in their datacenter through upgrades, restarts and renames."""

import time

import pytest

from shoal.benchmarks.release import previous_release, releases_since
from shoal.simulations.processes.agent_process import AgentProcess, hold_for
from tests.compatibility.archives import unpack
from tests.compatibility.external_nodes import EAST, WEST, consul, deregister, expect, register
from tests.compatibility.record_aside import stop, stored_keys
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
@pytest.mark.parametrize("released", [previous_release()], indirect=True)
def test_node_from_a_partial_view_comes_to_rest_beside_a_released_member(released, cluster):
    new, old = (cluster.make(name, "--datacenter", "east") for name in ("new", "old"))
    old.command = released
    cluster.start_made()
    for agent in (old, new):
        stop(agent)
    new.start()
    wait_until("it serves Consul's API", new.view, 60)
    assert register(new, EAST) == 200
    old.start()
    cluster.wait_all_alive(60)
    wait_until("both have synced", lambda: all(agent.ask("GET", "/readyz").status == 200 for agent in (new, old)), 60)
    expect(cluster.agents, east=[EAST])
    time.sleep(10)  # for a move
    for agent, address in ((new, WEST), (old, EAST)):
        assert register(agent, address) == 200
        expect(cluster.agents, east=[address])

    def versions():
        found = [consul(agent).get("/v1/catalog/node/db1")["Node"] for agent in cluster.agents]
        return [(node["CreateIndex"], node["ModifyIndex"]) for node in found]

    before = versions()
    hold_for(10, "the node does not move", lambda: versions() == before)
    assert deregister(new) == 200
    expect(cluster.agents, east=[])
    stop(new)
    assert {key[:2] for key in stored_keys(new)[0]} <= {b"xN", b"xS", b"xC"}


@pytest.mark.long
@pytest.mark.parametrize("released", [previous_release()], indirect=True)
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
