"""The operator's commands on a cluster whose key file was made with the clock ahead."""

import json
import os

import pytest

from shoal.node.clock import unix_ms
from shoal.protocol.swim.keys.key_file import encode_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.simulations.processes.agent_process import run_shoal
from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

YEAR_MS = 365 * 86_400_000


@pytest.mark.long
def test_every_key_change_works_after_the_clock_was_corrected(tmp_path):
    assert run_shoal("init", str(tmp_path)).returncode == 0
    (tmp_path / "cluster.key").write_text(encode_key_file(Keyring.generate(unix_ms() + 5 * YEAR_MS, os.urandom)))
    with running_cluster(tmp_path, 3, "--config", str(tmp_path / "shoal.toml")) as cluster:

        def signed(*words):
            done = cluster.seed.shoal(*words, "--operator-key", str(tmp_path / "operator.key"), "--json")
            assert done.returncode == 0, done.stderr
            return json.loads(done.stdout)

        def check_only_key(key_id):
            def held(agent):
                return [key["id"] for key in agent.get("/v1/cluster/keys")["keys"]]

            wait_until("both have only that key", lambda: held(cluster.seed) == held(cluster.agent("n2")) == [key_id])

        check_only_key(signed("peers", "delete", cluster.agent("n3").id, "--rotate")["key"])
        check_only_key(rotated := signed("keys", "rotate")["key"])
        added = signed("keys", "add")["id"]
        signed("keys", "use", added)
        signed("keys", "retire", rotated)
        check_only_key(added)
