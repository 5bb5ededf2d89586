"""Cluster tokens with real agents and the `shoal token` commands."""

import json
from datetime import datetime, timedelta

import pytest

from shoal.node.storage.key_file import write_signing_key
from shoal.protocol.license.signing_key import format_public_key
from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

CREATE = ("token", "create", "--name", "prometheus", "--scope", "node:read")


@pytest.fixture
def cluster(tmp_path):
    public_key = format_public_key(write_signing_key(tmp_path / "operator.key").public_key)
    with running_cluster(tmp_path, 2, "--acl", "--cluster-tokens", "--revocation-operator-key", public_key) as cluster:
        yield cluster


def status(agent, token):
    return agent.client(token).exchange("GET", "/v1/cluster/members").status


def test_token_is_valid_everywhere_until_any_node_revokes_it(cluster, tmp_path):
    first, second = cluster.agents
    created = first.shoal(*CREATE, "--cluster", "--operator-key", str(tmp_path / "operator.key"))
    [token] = created.stdout.splitlines()
    assert [status(agent, token) for agent in (second, second, first)] == [200] * 3
    [row] = [row for row in json.loads(second.shoal("token", "list", "--json").stdout) if row.get("cluster")]
    assert datetime.fromisoformat(row["expires_at"]) - datetime.fromisoformat(row["created_at"]) == timedelta(days=90)

    assert second.shoal("token", "revoke", row["id"]).returncode == 0
    assert status(second, token) == 401
    first.kill()
    second.kill()
    second.start()
    first.start(join=[second.gossip])
    wait_until("the first agent rejects the token", lambda: status(first, token) == 401)
    assert "cluster, revoked" in first.shoal("token", "list").stdout
    assert all(token not in agent.log_path.read_text() for agent in cluster.agents)


def test_mistakes_create_no_token(cluster, tmp_path):
    write_signing_key(tmp_path / "other.key")
    signed = ("--cluster", "--operator-key", str(tmp_path / "operator.key"))
    for options, reason in (
        (("--cluster",), "--operator-key"),
        (signed[1:], "--cluster"),
        ((*signed, "--expires", "never"), "must expire"),
        ((*signed, "--expires", "3651d"), "ten years"),
        ((*signed, "--scope", "node:raed"), "node:raed"),
        ((*signed[:2], str(tmp_path / "other.key")), "not signed"),
        ((*signed[:2], str(tmp_path / "missing.key")), "missing.key"),
    ):
        failed = cluster.seed.shoal(*CREATE, *options)
        assert (failed.returncode != 0, failed.stdout) == (True, "")
        assert reason in " ".join(failed.stderr.split())
        assert "Traceback" not in failed.stderr
    assert len(cluster.seed.client().tokens()["tokens"]) == 1
