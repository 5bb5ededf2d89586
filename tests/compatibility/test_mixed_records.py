"""External entries outlive their hosts in mixed clusters, and through rollbacks."""

import shutil
import signal

import pytest

from shoal.benchmarks.release import previous_release
from shoal.simulations.processes.agent_process import COMMAND
from tests.compatibility.external_nodes import EAST, WEST, consul, deregister, expect, register
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.parametrize("released", [previous_release()], indirect=True),
]


def stop(*agents):
    for agent in agents:
        agent.send_signal(signal.SIGTERM)
    assert {agent.wait_end() for agent in agents} == {0}


def start(agent, command, *seeds):
    agent.command = command
    agent.start(join=[seed.gossip for seed in seeds])
    wait_for_sync(agent)


def wait_for_sync(agent):
    wait_until("it has synced", lambda: consul(agent).exchange("GET", "/v1/catalog/nodes", {}).status == 200, 60)


def test_entry_survives_the_rollback_of_the_host_that_took_it(released, cluster):
    east = cluster.make("e1", "--datacenter", "east")
    writer, neighbor = (cluster.make(name, "--datacenter", "west") for name in ("w1", "w2"))
    cluster.start_made()
    expect(cluster.agents, east=[], west=[])
    assert register(writer, WEST) == 200
    expect(cluster.agents, west=[WEST])
    stop(writer)
    start(writer, released, east)
    for _ in range(20):
        for agent in (east, neighbor):
            assert len(consul(agent).get("/v1/health/service/db", {"dc": "west", "passing": "1"})) == 1
    expect(cluster.agents, east=[], west=[WEST])
    assert deregister(writer) == 200
    expect(cluster.agents, west=[])
    stop(writer)
    start(writer, COMMAND, east)
    expect(cluster.agents, west=[])


def test_rollback_of_the_whole_cluster_keeps_what_a_former_host_wrote(released, cluster):
    first, second, writer = (cluster.make(name, "--datacenter", "east") for name in ("e1", "e2", "e3"))
    cluster.start_made()
    assert (register(writer, WEST), register(writer, EAST, "db2"), deregister(writer)) == (200, 200, 200)
    expect(cluster.agents, east=[EAST])
    writer.send_signal(signal.SIGINT)
    assert writer.wait_end() == 0
    stop(first, second)
    for agent in (first, second):
        agent.command = released
        agent.start()
    wait_until("they have met", lambda: first.sees("e2", "alive") and second.sees("e1", "alive"), 60)
    for agent in (first, second):
        wait_for_sync(agent)
    expect([first, second], east=[EAST])


def test_entry_of_a_released_member_outlives_it(released, cluster):
    new = cluster.make("new", "--datacenter", "east")
    old = cluster.make("old", "--datacenter", "east")
    old.command = released
    cluster.start_made()
    assert register(old, EAST) == 200
    expect(cluster.agents, east=[EAST])
    old.kill()
    shutil.rmtree(old.data_dir)
    start(old, released, new)
    expect(cluster.agents, east=[EAST])
    assert register(old, WEST) == 200
    expect(cluster.agents, east=[WEST])
    assert deregister(new) == 200
    expect(cluster.agents, east=[])


def test_many_entries_survive_repeated_upgrades_and_rollbacks(released, cluster):
    """The host starts alone, so only its disk counts."""
    hosts = [cluster.make(name, "--datacenter", "east") for name in ("e1", "e2", "e3")]
    for host in hosts:
        host.command = released
    cluster.start_made()
    for number in range(400):
        assert register(hosts[1 + number % 2], EAST, f"db{number}") == 200
    expect(hosts, east=[EAST] * 400)
    host = hosts[0]
    stop(host)
    stop(*hosts[1:])
    for count, command in ((400, COMMAND), (399, released), (398, COMMAND)):
        start(host, command)
        expect([host], east=[EAST] * count)
        body = {"Node": f"db{count - 1}"}
        assert consul(host).exchange("PUT", "/v1/catalog/deregister", {}, body).status == 200
        stop(host)
