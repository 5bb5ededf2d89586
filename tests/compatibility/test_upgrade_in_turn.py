"""A cluster that runs the previous release is upgraded one node at a time, and rolled back in the same way."""

import signal
from itertools import product

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.up.fork_server import COMMAND
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


def test_members_stay_healthy_throughout_a_rolling_upgrade_and_rollback(released, tmp_path):
    cluster = Cluster(tmp_path, ("--profile", "lan"))
    agents = cluster.agents

    def all_have_event(name):
        return all(agent.client().user_events(name)["events"] for agent in agents)

    def is_healthy(agent):
        return agent.ask("GET", "/v1/agent/health").status == 200

    def is_ready_among_healthy(restarted):
        """A node lists the members a moment before it has their services, and only then is it ready."""
        assert [one.name for one in agents if one is not restarted and not is_healthy(one)] == []
        return is_healthy(restarted)

    try:
        for number in range(1, 4):
            cluster.make(f"n{number}").command = released
        cluster.start_made()
        for agent in agents:
            agent.client().register(f"web-{agent.name}", 80)
        for turn, (command, agent) in enumerate(product((COMMAND, released), agents)):
            agent.command = command
            agent.send_signal(signal.SIGTERM)
            assert agent.wait_end() == 0
            agent.start()
            cluster.wait_all_alive()
            wait_until("the restarted node has synced", lambda agent=agent: is_ready_among_healthy(agent), 5)
            hold_for(1, "all are healthy", lambda: all(map(is_healthy, agents)))
            assert [one.shoal("health").returncode for one in agents] == [0] * 3
            assert all(agent.client().instances(f"web-{owner.name}") for owner in agents)
            agent.client().fire(f"turn{turn}")
            wait_until("both versions receive an event", lambda turn=turn: all_have_event(f"turn{turn}"))
            assert [one.drops("malformed") for one in agents] == [0] * 3
        assert [entry for agent in agents for entry in agent.history("member-failed")] == []
    finally:
        cluster.take_down()
