"""A host yields its name, or keeps it, as the data of a release requires. See `write_absence`."""

import os
from contextlib import closing

import pytest

from shoal.benchmarks.release import releases_since
from shoal.node.storage.left_contacts import load_left_contacts
from shoal.node.storage.store import Store
from shoal.simulations.processes.agent_process import AgentProcess
from tests.compatibility.archives import DOWNTIME_S, set_clock_back, silent_peers, unpack
from tests.compatibility.write_member import ADDRESSES
from tests.support.effort import long_except_last
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.parametrize("release", long_except_last(2, releases_since("0.13.0"))),
]

LONG_S = 3_600
"""A downtime that begins an absence."""
REPLACED = "was replaced by the host at"


@pytest.fixture
def expected(tmp_path, release):
    return unpack(f"{release}-absence", "data directory", AgentProcess("n1", tmp_path), tmp_path)


@pytest.fixture
def make_agent(tmp_path, expected):
    """Return a function that makes an agent called n1 from a directory of the archive, or from a new one."""
    agents = []

    def make(stage, later_s=0):
        (directory := tmp_path / f"host{len(agents)}").mkdir()
        agent = AgentProcess("n1", directory, ("--profile", "local", "--key-file", str(tmp_path / "cluster.key")))
        set_clock_back(agent, expected["killed_at"] + later_s)
        if stage != "new":
            (tmp_path / stage).rename(agent.data_dir)
            # A journal that was written a moment ago leaves the stored stop as the only evidence of a downtime.
            now = expected["killed_at"] + later_s + DOWNTIME_S
            os.utime(agent.data_dir / "journal.db", (now, now))
        agents.append(agent)
        return agent

    with silent_peers("n1", "namesake"):  # every agent gets a new address
        try:
            yield make
        finally:
            for agent in agents:
                agent.kill()


def test_replaced_host_stays_out_while_no_member_responds(make_agent, expected):
    agent = make_agent("n1-data")
    agent.start()
    status = agent.shoal("status", "--json")
    assert f"{REPLACED} {ADDRESSES['namesake']} ({expected['namesake_id']})" in status.stdout


@pytest.mark.parametrize(
    ("stage", "later_s", "other", "yields"),
    [
        pytest.param("contested", LONG_S, "new", True, id="long after its stop"),
        pytest.param("contested", LONG_S, "namesake", False, id="rival"),
        pytest.param("returned", 0, "namesake", True, id="open absence"),
        pytest.param("returned", 0, "new", False, id="created after its return"),
    ],
)
def test_host_yields_only_to_a_replacement(make_agent, stage, later_s, other, yields):
    namesake, agent = make_agent(other, later_s), make_agent(stage, later_s)
    namesake.start()
    agent.start(join=[namesake.gossip])
    wait_until("the agent has loaded its HTTP API", agent.view, 60)  # it decides before its engine starts
    assert (REPLACED in agent.messages()) == yields


@pytest.mark.usefixtures("expected")
def test_contact_that_was_forced_to_leave_is_still_marked(tmp_path):
    with closing(Store.open(tmp_path / "contested")) as store:
        marked = load_left_contacts(store)
        has_left = {contact.name: contact.id in marked for contact in store.load_contacts()}
    assert has_left == {"issuer": False, "crashed": False, "retired": True, "n1": False}
