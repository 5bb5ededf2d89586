"""Real agents with a bug in history's recorder, which one service name triggers."""

import sys

import pytest

from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until
from shoal.simulations.processes.cluster import Cluster

pytestmark = pytest.mark.end_to_end

BUGGY_AGENT = """
from shoal.node.journal.recorder import Recorder
record = Recorder._on_service
def poisoned(self, at, change):
    if change.service.name == "poison":
        raise ValueError("planted")
    record(self, at, change)
Recorder._on_service = poisoned
from shoal.cli import main
main()
"""


def test_gossip_and_lookups_go_on(tmp_path):
    cluster = Cluster(tmp_path, expects_errors=True)
    try:
        for name in ("n1", "n2"):
            cluster.make(name).command = (sys.executable, "-c", BUGGY_AGENT)
        cluster.start_made()
        owner, reader = cluster.agents
        assert owner.shoal("services", "register", "poison", "--port", "80").returncode == 0
        wait_until("both have the error", lambda: all(agent.contained_errors() for agent in cluster.agents))
        owner.kill()
        owner.start()
        assert owner.shoal("services", "register", "db", "--port", "80").returncode == 0
        for name in ("db", "poison"):
            wait_until(f"{name} is listed", lambda name=name: "n1" in reader.shoal("services", name).stdout)
        [entry] = reader.contained_errors()
        assert "journal.recorder" in entry["message"]
        assert "ValueError: planted" in entry["exception"]
        cluster.check_running()
    finally:
        cluster.take_down()

    cluster.expects_errors = False
    with pytest.raises(ExpectationFailed, match="planted"):
        cluster.take_down()
