"""A restored node is refused while the original runs, and rejoins once the original has stopped."""

from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from shoal.simulations.processes.cluster import running_cluster

pytestmark = pytest.mark.end_to_end


def test_restored_node_is_the_same_member(tmp_path: Path) -> None:
    """A backup of a running node starts elsewhere as the same member, once the former node has ended and not before."""
    with running_cluster(tmp_path / "cluster", 3) as cluster:
        former = cluster.agent("n3")
        former.shoal("tags", "--set", "rack=7")
        file = tmp_path / "n3.shoal"
        written = run_shoal("backup", str(file), "--data-dir", str(former.data_dir))
        assert written.returncode == 0, written.stderr

        restored = AgentProcess("n3", tmp_path / "elsewhere", ("--profile", "local"))
        restored.directory.mkdir()
        cluster.others.append(restored)
        done = run_shoal("restore", str(file), "--data-dir", str(restored.data_dir))
        assert done.returncode == 0, done.stderr
        assert former.id in done.stdout

        restored.spawn()
        assert restored.wait_end(20) == 1
        assert "data directory was copied" in restored.stderr()
        assert not former.ended

        former.kill()
        restored.start()
        assert restored.id == former.id
        cluster.agents[2] = restored
        cluster.wait_all_alive()
        assert cluster.seed.rows()["n3"]["tags"] == {"rack": "7"}
        assert restored.shoal("tags", "--set", "rack=8").returncode == 0  # with the admin token of the backup
