"""The previous release and this checkout agree on lost services and their dismissals."""

import signal

import pytest

from shoal.benchmarks.release import previous_release
from tests.compatibility.external_nodes import consul
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.parametrize("released", [previous_release()], indirect=True),
]


def lost(agent):
    findings = agent.get("/v1/cluster/status")["findings"]
    return [name for one in findings if one["kind"] == "service-lost" for name in one["services"]]


def offer(cluster, hosts, service):
    for host in hosts:
        assert consul(host).exchange("PUT", "/v1/agent/service/register", {}, {"Name": service}).status == 200

    def is_listed(agent):
        return len(consul(agent).get(f"/v1/catalog/service/{service}")) == len(hosts)

    wait_until("all list it", lambda: all(map(is_listed, cluster.agents)), 30)


def test_loss_is_shared_and_its_dismissal_survives_a_rollback(released, cluster):
    new, old = cluster.make("new"), cluster.make("old")
    old.command = released
    host = cluster.make("w1", "--ephemeral")
    cluster.start_made()
    offer(cluster, [host], "web")
    host.kill()
    wait_until("both page", lambda: lost(new) == lost(old) == ["web"], 90)

    old.send_signal(signal.SIGTERM)
    assert old.wait_end() == 0
    assert consul(new).exchange("DELETE", "/v1/cluster/registrations/web").status < 300
    new.kill()
    new.command = released
    new.start()
    old.start()
    wait_until("they have met", lambda: new.sees("old", "alive") and old.sees("new", "alive"), 60)
    wait_until("neither pages", lambda: lost(new) == lost(old) == [], 60)
    assert old.drops("malformed") == new.drops("malformed") == 0
