"""Large tags and services in a cluster with an agent of an older release."""

import pytest

from shoal.client import Client
from shoal.simulations.processes.agent_process import COMMAND
from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

TOKEN = "x" * 300
LABELS = [
    f"traefik.http.routers.web-{number:03}.rule=Host(`app-{number:03}.apps.example.com`)" for number in range(200)
]


def consul(agent):
    return Client(agent.listening["consul_http"], agent.token)


def register(agent, name, labels):
    service = {"Name": name, "Tags": labels, "Check": {"TTL": "1h", "Status": "passing"}}
    return consul(agent).exchange("PUT", "/v1/agent/service/register", {}, service)


def labels_of(agent, name):
    return [one["Service"]["Tags"] for one in consul(agent).get(f"/v1/health/service/{name}", {"passing": "1"})]


def sees_all(agent):
    tags = agent.rows().get("owner", {}).get("tags")
    return tags == {"role": "web", "token": TOKEN} and labels_of(agent, "web") == [LABELS]


@pytest.mark.parametrize("released", ["0.1.0-build2", "0.1.0-build3"], indirect=True)
def test_older_agent_joins_later_stays_healthy_and_is_named(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", "--consul-http", "127.0.0.1:0"))
    try:
        owner, reader = cluster.make("owner"), cluster.make("reader")
        cluster.start_made()
        assert owner.shoal("tags", "--set", f"token={TOKEN}", "--set", "role=web").returncode == 0
        assert register(owner, "web", LABELS).status == register(owner, "small", ["a"]).status == 200
        wait_until("the reader sees both", lambda: sees_all(reader), 60)

        old = cluster.make("old")
        old.command = released
        old.start(join=[reader.gossip])
        cluster.wait_all_alive(60)
        wait_until("the older agent has synced", lambda: labels_of(old, "small") == [["a"]], 60)
        assert (old.rows()["owner"]["tags"], labels_of(old, "web")) == ({"role": "web"}, [])
        assert "member old runs an older release" in owner.messages()
        rejected = reader.shoal("tags", "--set", f"token={TOKEN}")
        assert rejected.returncode == 1
        assert "member old runs an older release" in " ".join(rejected.stderr.split())
        assert register(reader, "api", LABELS[:60]).status == 400

        owner.kill()
        owner.start(join=[old.gossip])
        assert consul(owner).exchange("PUT", "/v1/agent/check/pass/service:web").status == 200
        late = cluster.make("late")
        late.start(join=[old.gossip])
        wait_until("the stored values are back", lambda: all(map(sees_all, (owner, reader, late))), 60)
        cluster.wait_all_alive(60)
        assert old.drops("malformed") == old.drops("bad_signature") == 0
        assert not [entry for agent in cluster.agents for entry in agent.logged("member-failed", name="old")]

        old.kill()
        old.command = COMMAND
        old.start(join=[reader.gossip])
        wait_until("the upgraded agent sees both", lambda: sees_all(old), 60)
        wait_until("the limits are raised", lambda: register(reader, "api", LABELS[:60]).status == 200, 60)
    finally:
        cluster.take_down()
