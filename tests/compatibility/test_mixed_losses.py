"""Lost services in a cluster that has members of 0.7.0, which publish every verdict as a loss."""

import signal
import time

import pytest

from tests.compatibility.external_nodes import consul
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.parametrize("released", ["0.7.0"], indirect=True),
]


def lost(agent):
    findings = agent.get("/v1/cluster/status")["findings"]
    return [name for one in findings if one["kind"] == "service-lost" for name in one["services"]]


def kinds(agent):
    return {one["kind"] for one in agent.get("/v1/cluster/status")["findings"]}


def offer(cluster, hosts, service):
    for host in hosts:
        assert consul(host).exchange("PUT", "/v1/agent/service/register", {}, {"Name": service}).status == 200

    def is_listed(agent):
        return len(consul(agent).get(f"/v1/catalog/service/{service}")) == len(hosts)

    wait_until("all list it", lambda: all(map(is_listed, cluster.agents)), 30)


def test_wrong_loss_from_a_released_member_hides_no_true_one(released, cluster):
    new, old = cluster.make("new"), cluster.make("old")
    old.command = released
    hosts = [cluster.make(name, "--ephemeral") for name in ("w1", "w2")]
    cluster.start_made()
    offer(cluster, hosts, "web")
    old.send_signal(signal.SIGTERM)
    assert old.wait_end() == 0
    # To a starting agent, suspended peers look like a network that is not up yet. They get no accusation from it.
    for agent in (new, *hosts):
        agent.send_signal(signal.SIGSTOP)
    old.start()
    wait_until("it misses them", lambda: old.has_http and old.sees("w1", "failed"), 30)
    for agent in (new, *hosts):
        agent.send_signal(signal.SIGCONT)
    cluster.wait_all_alive()
    wait_until("only the versions differ", lambda: kinds(old) == {"versions-differ"}, 60)
    time.sleep(3)  # for the dismissals, and their refutations

    for host in hosts:
        host.kill()
    wait_until("both page", lambda: lost(new) == lost(old) == ["web"], 60)
    newcomer = cluster.make("newcomer")
    newcomer.command = released
    newcomer.start(join=[new.gossip])
    wait_until("the newcomer pages", lambda: lost(newcomer) == ["web"], 30)
    assert old.drops("malformed") == new.drops("malformed") == 0


def test_resumed_member_brings_no_retired_host_to_a_released_newcomer(released, cluster):
    # Without a peer, `old` could not drain its gossip queue, and would itself tell the newcomer of the leave.
    old, peer = (cluster.make(name, "--reap-after", "10") for name in ("old", "peer"))
    old.command = peer.command = released
    sleeper = cluster.make("sleeper")
    retired = cluster.make("retired", "--ephemeral")
    cluster.start_made()
    offer(cluster, [retired], "report")
    sleeper.send_signal(signal.SIGSTOP)
    wait_until("the cluster has forgotten the sleeper", lambda: "sleeper" not in old.statuses() | peer.statuses(), 90)
    wait_until("it is failed", lambda: retired.sees("sleeper", "failed"), 30)
    time.sleep(30)  # until nobody gossips to it
    retired.send_signal(signal.SIGINT)
    assert retired.wait_end() == 0
    wait_until("the retired host is forgotten", lambda: "retired" not in old.statuses() | peer.statuses(), 30)
    newcomer = cluster.make("newcomer")
    newcomer.command = released
    newcomer.start(join=[old.gossip, sleeper.gossip])
    wait_until("it has joined", lambda: old.sees("newcomer", "alive"), 30)

    sleeper.send_signal(signal.SIGCONT)
    wait_until("the sleeper has dropped it", lambda: "retired" not in sleeper.statuses(), 60)
    wait_until("they have met", lambda: newcomer.sees("sleeper", "alive"), 60)
    assert "retired" not in newcomer.messages()
    assert "retired" not in newcomer.statuses()
    assert lost(old) == lost(sleeper) == lost(newcomer) == []
