"""Cluster tokens in a cluster with an agent of the previous release."""

import pytest

from shoal.node.storage.key_file import write_signing_key
from shoal.protocol.license.signing_key import format_public_key
from shoal.simulations.processes.agent_process import COMMAND
from shoal.simulations.processes.cluster import Cluster
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def revoked_ids(agent):
    return [token["id"] for token in agent.client().tokens()["tokens"] if token.get("revoked")]


def test_released_agent_relays_a_revocation_and_keeps_it_through_a_rollback(released, tmp_path):
    public_key = format_public_key(write_signing_key(tmp_path / "operator.key").public_key)
    cluster = Cluster(tmp_path, ("--profile", "lan", "--revocation-operator-key", public_key))
    try:
        old, owner, late = (cluster.make(name) for name in ("old", "owner", "late"))
        old.command = released
        old.start()
        owner.start("--cluster-tokens", join=[old.gossip])
        created = owner.client().create_cluster_token(tmp_path / "operator.key", "ci", ["admin"], 3_600)
        owner.client().revoke_token(created["id"])
        wait_until("the owner has joined", lambda: old.sees("owner", "alive"), 60)
        hold_for(3, "the owner gossips", lambda: old.sees("owner", "alive"))  # `old` has no route to the fact
        owner.kill()

        late.start("--cluster-tokens", join=[old.gossip])
        wait_until("the released agent has relayed the revocation", lambda: revoked_ids(late) == [created["id"]], 60)
        assert late.client(created["token"]).exchange("GET", "/v1/cluster/tokens").status == 401
        assert old.drops("malformed") == old.drops("bad_signature") == 0

        old.kill()
        for late.command in (released, COMMAND):
            late.kill()
            late.start()
        assert revoked_ids(late) == [created["id"]]
    finally:
        cluster.take_down()
