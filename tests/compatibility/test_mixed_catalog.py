"""Agents of the releases since 0.4.0 and of this checkout keep one catalog."""

import pytest

from shoal.benchmarks.release import previous_release, releases_since
from shoal.simulations.processes.agent_process import COMMAND
from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import CONSUL, consul, put
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

MIXES = [releases_since("0.4.0"), [previous_release()]]
"""The releases in each cluster.

0.4.0 has no relay tree and signs no digest. Its members gossip the changes that they receive, and the others publish
fact counts for them. Either could hide a fault in the tree or the digests, so the second cluster has no such member.
"""
LARGE_TAGS = [f"traefik.http.routers.web-{number}.rule=Host(`app-{number}.apps.example.com`)" for number in range(200)]
"""About 14 KB, which is several facts."""


@pytest.fixture
def cluster(releases, release_command, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan", *CONSUL))
    try:
        for name in ("current", "other"):
            cluster.make(name)
        for version in releases:
            cluster.make(version).command = release_command(version)
        cluster.start_made()
        yield cluster
    finally:
        cluster.take_down()


def register(agent, id, tags):
    service = {"Name": "web", "ID": id, "Tags": tags, "Check": {"TTL": "1h", "Status": "passing"}}
    put(agent, "agent/service/register", service)


def instances(agent):
    """Return the tags and check statuses of each instance by node and ID, or None for an error response."""
    reply = consul(agent, "GET", "health/service/web")
    if reply.status != 200:
        return None
    found = {}
    for entry in reply.json():
        service = entry["Service"]
        statuses = [check["Status"] for check in entry["Checks"] if check["ServiceID"]]
        found[entry["Node"]["Node"], service["ID"]] = (service["Tags"], statuses)
    return found


@pytest.mark.parametrize("releases", MIXES, ids="+".join)
def test_each_version_sends_and_receives_every_kind_of_change(releases, cluster, release_command):
    owners = list(cluster.agents)

    def wait_listed(what, **of_each_owner):
        expected = {(owner.name, id): instance for owner in owners for id, instance in of_each_owner.items()}
        for agent in cluster.agents:
            wait_until(f"{agent.name} has {what}", lambda agent=agent: instances(agent) == expected, 60)

    for owner in owners:
        register(owner, "small", ["v1"])
        register(owner, "large", LARGE_TAGS)
    wait_listed("the registrations", small=(["v1"], ["passing"]), large=(LARGE_TAGS, ["passing"]))

    for owner in owners:
        put(owner, "agent/check/fail/service:small")
        put(owner, "agent/check/warn/service:large")
    wait_listed("the status changes", small=(["v1"], ["critical"]), large=(LARGE_TAGS, ["warning"]))

    for owner in owners:
        put(owner, "agent/service/deregister/small")
    wait_listed("the deregistrations", large=(LARGE_TAGS, ["warning"]))

    # A newcomer gets the catalog by a sync instead of gossip, so each joins through another version.
    for version in releases:
        for name, command, seed in (("old", release_command(version), "current"), ("new", COMMAND, version)):
            newcomer = cluster.make(f"{name}-{version}")
            newcomer.command = command
            newcomer.start(join=[cluster.agent(seed).gossip])
    wait_listed("the synced catalog", large=(LARGE_TAGS, ["warning"]))

    for owner in owners:
        put(owner, "agent/service/deregister/large")
        register(owner, "small", ["v2"])
    wait_listed("the reused IDs", small=(["v2"], ["passing"]))

    for owner in owners:
        put(owner, "agent/service/deregister/small")
    wait_listed("an empty result, which needs a complete view")

    for agent in cluster.agents:
        assert agent.drops("malformed") == agent.drops("bad_signature") == 0
        assert agent.history("member-failed") == []
