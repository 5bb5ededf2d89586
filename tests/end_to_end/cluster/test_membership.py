"""Five real processes: the status of a member that is killed, stopped, evicted or made to leave, at all others."""

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from shoal.simulations.processes.port_block import free_address
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

FAILED_WITHIN_S = 8.0
"""The promise for the local profile: the time from kill -9 until all others show the member failed."""
RETURNED_WITHIN_S = 3.0
"""The promise: the time from the start of the process until all show the member alive again."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run one cluster for all tests of this file; each test leaves five alive members."""
    with running_cluster(tmp_path_factory.mktemp("five"), 5) as five:
        yield five


@pytest.fixture
def five(cluster: Cluster) -> Cluster:
    """Return the cluster once all members are alive."""
    cluster.wait_all_alive()
    return cluster


def test_five_nodes_see_each_other(five: Cluster) -> None:

    def listed(agent: AgentProcess) -> frozenset[tuple[str, int, str]]:
        return frozenset((row["id"], row["incarnation"], row["address"]) for row in agent.rows().values())

    wait_until("all list the same", lambda: len(set(map(listed, five.agents))) == 1)
    assert len(listed(five.seed)) == 5
    for agent in five.agents:
        assert [name for name, row in agent.rows().items() if row["is_local"]] == [agent.name]


@pytest.mark.smoke
def test_killed_node_is_failed_then_left_then_gone_then_alive(five: Cluster) -> None:
    """Kill -9 makes a member failed within 8 s, force-leave makes it left, prune removes it, a start brings it back."""
    victim, asked = five.agent("n5"), five.agent("n2")

    victim.kill()
    five.wait_seen("n5", "failed", timeout_s=FAILED_WITHIN_S)
    assert asked.logged("member-failed", name="n5", id=victim.id, address=victim.gossip)

    forced = asked.shoal("force-leave", "n5")
    assert (forced.returncode, forced.stdout.strip()) == (0, "n5 is listed as left")
    five.wait_seen("n5", "left")

    pruned = five.agent("n3").shoal("force-leave", "--prune", "n5")
    assert pruned.returncode == 0, pruned.stderr
    five.wait_seen("n5", "")

    victim.start()
    five.wait_seen("n5", "alive", timeout_s=RETURNED_WITHIN_S)
    assert victim.id == five.seed.rows()["n5"]["id"]
    five.wait_all_alive()


def test_failed_node_that_is_started_again_is_alive_everywhere(five: Cluster) -> None:
    """A failed member, started from its data directory on another port without --join, is back within 3 s."""
    victim = five.agent("n4")
    before = victim.gossip
    victim.kill()
    five.wait_seen("n4", "failed", timeout_s=FAILED_WITHIN_S)

    victim.bind = free_address()
    victim.start()
    five.wait_seen("n4", "alive", timeout_s=RETURNED_WITHIN_S)

    assert victim.gossip != before
    assert all(agent.rows()["n4"]["address"] == victim.gossip for agent in five.agents)


def test_restart_within_the_grace_period_is_a_restart(tmp_path: Path) -> None:
    """A killed node is suspected but never failed if it returns in time, and the others log a restart."""
    with running_cluster(tmp_path, 3, "--restart-grace", "1m") as cluster:
        victim = cluster.agent("n3")
        victim.kill()
        cluster.wait_seen("n3", "suspect")
        victim.start()
        wait_until("n1 logs the restart", lambda: cluster.seed.logged("member-restart", name="n3"))
        cluster.wait_all_alive()
        assert not [entry for agent in cluster.agents for entry in agent.history("member-failed")]


def test_sigint_leaves_and_never_fails(five: Cluster) -> None:
    leaver = five.agent("n2")
    leaver.send_signal(signal.SIGINT)
    assert leaver.wait_end() == 0
    five.wait_seen("n2", "left")
    hold_for(5, "n2 stays left", lambda: five.seed.sees("n2", "left"))
    assert not any(agent.logged("member-failed", name="n2") for agent in five.agents)
    assert five.seed.logged("member-leave", name="n2")

    leaver.start(join=[five.seed.gossip])
    five.wait_seen("n2", "alive", timeout_s=RETURNED_WITHIN_S)


def test_sigterm_ends_without_leaving(five: Cluster) -> None:
    stopped = five.agent("n5")
    stopped.send_signal(signal.SIGTERM)
    assert stopped.wait_end() == 0
    about_leaving = [line for line in stopped.messages().splitlines() if "leaving" in line]
    assert about_leaving == ["exiting without leaving the cluster: SIGTERM"]
    stop_grace_s = 10
    hold_for(stop_grace_s / 2, "n5 is alive", lambda: five.seed.sees("n5", "alive"))
    five.wait_seen("n5", "failed", timeout_s=stop_grace_s / 2 + FAILED_WITHIN_S)

    stopped.start()
    five.wait_seen("n5", "alive", timeout_s=RETURNED_WITHIN_S)


def test_short_pause_accuses_nobody(five: Cluster) -> None:
    paused = five.agent("n4")
    counted = _accusations_by(five, paused)
    paused.send_signal(signal.SIGSTOP)
    time.sleep(0.7)
    paused.send_signal(signal.SIGCONT)
    hold_for(4, "nobody failed", lambda: all(status != "failed" for status in five.seed.statuses().values()))
    assert _accusations_by(five, paused) == counted
    five.wait_all_alive()


def test_cluster_reforms_without_seeds_after_all_nodes_are_killed(five: Cluster) -> None:
    ids = {name: row["id"] for name, row in five.seed.rows().items()}
    for agent in five.agents:
        agent.send_signal(signal.SIGKILL)
    for agent in five.agents:
        agent.wait_end()
        agent.spawn()
    for agent in five.agents:
        agent.wait_listening()
    five.wait_all_alive()
    assert {name: row["id"] for name, row in five.seed.rows().items()} == ids


def _accusations_by(cluster: Cluster, accuser: AgentProcess) -> int:
    """Return how many accusations one member made, by all logs, and how many members it declared failed."""
    signed = [entry for entry in cluster.accusations() if entry.get("by") == accuser.id]
    return len(signed) + len(accuser.logged("member-failed"))
