"""Checks that agents of this checkout keep one catalog with agents that run another program."""

from shoal.simulations.processes.agent_process import COMMAND
from tests.support.consul_cluster import consul, put
from tests.support.polling import wait_until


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


def check_every_kind_of_change(cluster, command, tag_count):
    """Start agents in an empty cluster, and have each make every kind of change. One service has `tag_count` tags."""
    tags = [f"traefik.http.routers.web-{i}.rule=Host(`app-{i}.apps.example.com`)" for i in range(tag_count)]
    for name in ("current", "second"):
        cluster.make(name)
    cluster.make("other").command = command
    cluster.start_made()
    owners = list(cluster.agents)

    def wait_listed(what, **of_each_owner):
        expected = {(owner.name, id): instance for owner in owners for id, instance in of_each_owner.items()}
        for agent in cluster.agents:
            wait_until(f"{agent.name} has {what}", lambda agent=agent: instances(agent) == expected, 60)

    for owner in owners:
        register(owner, "small", ["v1"])
        register(owner, "large", tags)
    wait_listed("the registrations", small=(["v1"], ["passing"]), large=(tags, ["passing"]))

    for owner in owners:
        put(owner, "agent/check/fail/service:small")
        put(owner, "agent/check/warn/service:large")
    wait_listed("the status changes", small=(["v1"], ["critical"]), large=(tags, ["warning"]))

    for owner in owners:
        put(owner, "agent/service/deregister/small")
    wait_listed("the deregistrations", large=(tags, ["warning"]))

    # A newcomer gets the catalog by a sync instead of gossip, so each program joins through the other.
    for name, program, seed in (("other-newcomer", command, "current"), ("current-newcomer", COMMAND, "other")):
        newcomer = cluster.make(name)
        newcomer.command = program
        newcomer.start(join=[cluster.agent(seed).gossip])
    wait_listed("the synced catalog", large=(tags, ["warning"]))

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
