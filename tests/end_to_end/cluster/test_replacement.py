"""A rebuilt agent is the only member with its name in every API."""

import shutil
import signal
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import running_cluster
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def test_rebuilt_agent_replaces_its_predecessor(tmp_path: Path) -> None:
    with running_cluster(tmp_path, 3, "--stop-grace", "120s") as cluster:
        seed, rebuilt = cluster.seed, cluster.agent("n3")
        for stop, status in ((signal.SIGKILL, "failed"), (signal.SIGTERM, "alive")):
            rebuilt.send_signal(stop)
            rebuilt.wait_end()
            wait_until(f"n3 is {status}", lambda status=status: seed.sees("n3", status))
            shutil.rmtree(rebuilt.data_dir)
            rebuilt.start(join=[seed.gossip])
            expected = {agent.name: agent.id for agent in cluster.agents}
            wait_until(
                "only the successor is listed",
                lambda expected=expected: all(
                    {name: row["id"] for name, row in agent.rows().items()} == expected for agent in cluster.agents
                ),
            )
        assert len(seed.get("/v1/agent/members")["Members"]) == 3
        assert seed.metric("shoal_members", status="failed") == 0
        assert len(seed.logged("member-failed")) == 1
        assert not seed.logged("member-conflict")
        rebuilt.kill()
        wait_until("n3 fails", lambda: seed.sees("n3", "failed"))
        seed.shoal("force-leave", "n3")
        assert seed.statuses() == {"n1": "alive", "n2": "alive", "n3": "left"}
