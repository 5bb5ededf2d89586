"""An agent that starts outside its cluster does not deny the cluster's services."""

import signal

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end


def register(agent, service):
    assert agent.ask("PUT", "/v1/cluster/registrations", body={"name": service, "port": 80}).status == 200


def look_up(agent, service):
    """Return the nodes that run a service, or None for an error."""
    response = agent.ask("GET", f"/v1/cluster/services/{service}")
    assert response.status in (200, 503)
    return [one["node"] for one in response.json()["instances"]] if response.status == 200 else None


def is_ready(agent):
    return agent.ask("GET", "/readyz").status == 200


def test_hosts_with_the_old_key_start_no_cluster(tmp_path):
    with running_cluster(tmp_path, 1) as cluster:
        register(cluster.seed, "web")
        assert cluster.seed.shoal("keys", "rotate").returncode == 0
        first, second = hosts = [cluster.other("old1"), cluster.other("old2")]
        seeds = [agent.bind for agent in (*hosts, cluster.seed)]
        for host in hosts:
            host.spawn(join=seeds)
        for host in hosts:
            host.wait_listening()
        register(first, "own")
        wait_until("old1 serves its own service", lambda: look_up(first, "own") == ["old1"])
        wait_until("the hosts have met", lambda: second.sees("old1", "alive"))
        hold_for(2, "both are unready", lambda: not any(map(is_ready, hosts)))
        for host in hosts:
            assert look_up(host, "web") is None
            assert "cluster key" in " ".join(host.shoal("status").stdout.split())

        second.kill()
        first.kill()
        first.start("--key-file", str(cluster.seed.data_dir / "cluster.key"), join=seeds)
        wait_until("old1 has joined", lambda: is_ready(first) and look_up(first, "web") == ["n1"])


def test_first_host_denies_nothing_after_ctrl_c(tmp_path):
    with running_cluster(tmp_path, 2, "--profile", "lan") as cluster:
        first, second = cluster.agents
        register(second, "web")
        first.send_signal(signal.SIGINT)
        assert first.wait_end() == 0
        first.start()
        wait_until("n1 returns a result", lambda: look_up(first, "web") is not None, 40)
        assert look_up(first, "web") == ["n2"]
        assert is_ready(first)
