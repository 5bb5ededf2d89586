"""The external entries that 0.11.0 set aside when it stopped return to their table. See `record_aside`."""

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import set_clock_back, silent_peers, unpack
from tests.compatibility.external_nodes import consul
from tests.compatibility.record_aside import OPTIONS, instances, stop, stored_keys
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def start(agent, expected):
    agent.start()
    wait_until("it serves reads", lambda: consul(agent).exchange("GET", "/v1/catalog/nodes", {}).status == 200, 60)
    assert instances(agent) == expected


def test_entries_are_served_and_a_deregistration_lasts(tmp_path):
    agent = AgentProcess("n1", tmp_path, (*OPTIONS, "--key-file", str(tmp_path / "cluster.key")))
    archive = unpack("0.11.0-aside", "data directory", agent, tmp_path)
    expected = archive["instances"]
    in_table, aside = stored_keys(agent)
    name = next(name for name in expected if f"xn{name}\0".encode() in aside)
    set_clock_back(agent, archive["stopped_at"])
    with silent_peers("n1"):
        try:
            start(agent, expected)
            agent.kill()
            assert stored_keys(agent) == (in_table | aside, set())

            start(agent, expected)
            assert consul(agent).exchange("PUT", "/v1/catalog/deregister", {}, {"Node": name}).status == 200
            del expected[name]
            stop(agent)
            assert stored_keys(agent) == (in_table | aside, set())
            start(agent, expected)
        finally:
            agent.kill()
