"""The states of services and the causes that a release's journal recorded are served. See `write_states`."""

import pytest

from shoal.benchmarks.release import releases_since
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import set_clock_back, silent_peers, unpack, without_new_fields
from tests.compatibility.write_member import ADDRESSES
from tests.compatibility.write_states import history, states_at
from tests.support.effort import long_except_last
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.mark.parametrize("release", long_except_last(2, releases_since("0.13.0")))
def test_recorded_states_are_served(tmp_path, release):
    """A second start does not repeat the spooled entries. Only `last_states` says that `db` was passing."""
    agent = AgentProcess("n1", tmp_path, ("--profile", "local"), bind=ADDRESSES["n1"])
    expected = unpack(f"{release}-states", "data directory", agent, tmp_path)
    recorded = expected["journal"]
    assert {("service-state", "down"), ("service-view", "unknown")} <= {
        (one["event"], one.get("status")) for one in recorded
    }
    assert {one["event"] for one in recorded if one.get("cause") == "unconfirmed"} == {"member-failed", "member-join"}
    assert expected["states"] == {"db in dc1": "passing", "web in dc1": "passing"}

    with silent_peers():
        set_clock_back(agent, expected["killed_at"])
        try:
            for _ in range(2):
                agent.kill()
                agent.start()
                wait_until("the agent has loaded its HTTP API", agent.view, 60)
                served = history(agent.get, expected["spooled_at"])
                assert list(map(without_new_fields, served, recorded, strict=True)) == recorded
                assert states_at(agent.get, expected["passing_at"]) == expected["states"]
        finally:
            agent.kill()
