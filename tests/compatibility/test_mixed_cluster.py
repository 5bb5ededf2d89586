"""Agents of the previous release and of this checkout form one cluster."""

import re

import pytest

from shoal.client import Client, WaitTimeoutError
from shoal.simulations.processes.agent_process import COMMAND
from shoal.simulations.processes.cluster import Cluster
from tests.compatibility.write_data import STRANGER
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def consul(agent):
    """Return a client for the agent's Consul listener."""
    return Client(agent.listening["consul_http"], agent.token)


def shared_state(agent):
    """Return what gossip spreads, as one agent sees it."""
    return {
        "tags": {name: row["tags"].get("owner") for name, row in agent.rows().items()},
        "healthy": sorted(one["Node"]["Node"] for one in consul(agent).get("/v1/health/service/web", {"passing": "1"})),
        "revoked": [one["id"] for one in agent.get("/v1/cluster/revocations")["revocations"]],
        "key": [one["id"] for one in agent.get("/v1/cluster/keys")["keys"] if one["state"] == "primary"],
    }


@pytest.mark.parametrize("is_seed_released", [True, False], ids=["released seed", "current seed"])
def test_mixed_cluster_shares_state_and_upgrades(released, tmp_path, is_seed_released):
    """Each version sees the other's tags, services, revocations, key rotation, crash and leave."""
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    commands = (released, COMMAND) if is_seed_released else (COMMAND, released)
    try:
        for index in range(4):
            cluster.make(f"n{index + 1}").command = commands[index % 2]
        cluster.start_made()
        names, seed = [agent.name for agent in cluster.agents], cluster.seed
        for agent in cluster.agents:
            assert agent.shoal("tags", "--set", f"owner={agent.name}").returncode == 0
            service = {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}
            assert consul(agent).exchange("PUT", "/v1/agent/service/register", {}, service).status == 200
            assert consul(agent).exchange("PUT", "/v1/agent/check/pass/service:web").status == 200
        first_key = shared_state(seed)["key"]
        assert seed.shoal("peers", "revoke", STRANGER).returncode == 0
        assert seed.ask("POST", "/v1/cluster/keys/rotate").status == 200
        key = shared_state(seed)["key"]
        assert key != first_key
        expected = {"tags": {name: name for name in names}, "healthy": names, "revoked": [STRANGER], "key": key}

        def wait_agreed():
            cluster.wait_all_alive(60)
            wait_until("all agree", lambda: all(shared_state(agent) == expected for agent in cluster.agents), 60)

        wait_agreed()
        assert not [entry for agent in cluster.agents for entry in agent.history("member-failed")]
        for agent in cluster.agents:  # each release is sent only the messages that it reads
            metrics = Client(agent.listening["http"], agent.token).exchange("GET", "/metrics").body.decode()
            assert set(re.findall(r"shoal_unknown_messages_total\{.*\} (.*)", metrics)) == {"0.0"}

        crashed, leaving = cluster.agents[2:]
        crashed.kill()
        cluster.wait_seen(crashed.name, "failed", timeout_s=60)
        assert leaving.shoal("leave").returncode == leaving.wait_end() == 0
        cluster.wait_seen(leaving.name, "left")
        for agent in (crashed, leaving):
            agent.command = COMMAND
            agent.start(join=[seed.gossip])
        wait_agreed()
    finally:
        cluster.take_down()


def test_socket_path_spreads_and_survives_a_restart(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    try:
        for name, command in (("old", released), ("new", COMMAND), ("other", COMMAND)):
            cluster.make(name).command = command
        cluster.start_made()
        old, new, _ = cluster.agents
        service = {"Name": "web", "SocketPath": "/a", "Check": {"TTL": "1h", "Status": "passing"}}
        external = {"Node": "outside", "Address": "127.0.0.1", "Service": {"Service": "web", "SocketPath": "/b"}}
        assert consul(new).exchange("PUT", "/v1/agent/service/register", {}, service).status == 200
        assert consul(new).exchange("PUT", "/v1/catalog/register", {}, external).status == 200

        def lists_both(agent):
            found = consul(agent).get("/v1/health/service/web", {"passing": "1"})
            paths = {one["Node"]["Node"]: one["Service"].get("SocketPath") for one in found}
            return paths == {"new": "/a", "outside": "/b"}

        wait_until("all list both", lambda: all(map(lists_both, cluster.agents)), 30)
        new.kill()
        new.start(join=[old.gossip])
        assert consul(new).get("/v1/agent/service/web")["SocketPath"] == "/a"
        assert consul(new).exchange("PUT", "/v1/agent/check/pass/service:web").status == 200
        wait_until("all list both again", lambda: all(map(lists_both, cluster.agents)), 30)
    finally:
        cluster.take_down()


def test_wait_tells_datacenters_apart_on_either_version(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan"))
    try:
        cluster.make("old").command = released
        cluster.make("new", "--datacenter", "west")
        cluster.start_made()
        clients = [Client(agent.listening["http"], agent.token) for agent in cluster.agents]
        clients[1].register("db", 5432)
        for client in clients:
            found = client.wait(members=1, service="db", datacenter="west", timeout=30)
            assert (found["members"], found["instances"], found["datacenters"]) == (1, 1, ["west"])
            with pytest.raises(WaitTimeoutError, match="dc1"):
                client.wait(service="db", datacenter="dc1", timeout=0)
    finally:
        cluster.take_down()
