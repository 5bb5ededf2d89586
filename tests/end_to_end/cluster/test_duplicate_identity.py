"""Two processes with one identity: a copied data directory, and a volume that moved while its node had no network."""

import shutil
import signal
from collections.abc import Iterator
from functools import partial

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

GOSSIP_PORT = 7946
HTTP_PORT = 4646
LOST = "another process at {} is running with this node's identity and takes precedence"


@pytest.fixture(scope="module")
def three(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three members for all tests with copies."""
    with running_cluster(tmp_path_factory.mktemp("three"), 3) as three:
        yield three


def _copy(cluster: Cluster, original: AgentProcess) -> AgentProcess:
    """Prepare an agent with a copy of another's data directory, as a disk image or a snapshot creates it."""
    agent = AgentProcess(original.name, cluster.directory / f"copy-{len(cluster.others)}", original.options)
    agent.directory.mkdir()
    shutil.copytree(original.data_dir, agent.data_dir)
    cluster.others.append(agent)
    return agent


def _seen(cluster: Cluster, subject: AgentProcess) -> list[object]:
    """Return what the others logged about a member since they started."""
    others = [agent for agent in cluster.agents if agent is not subject]
    return [entry["event"] for agent in others for entry in agent.log() if entry.get("id") == subject.id]


def _shows(cluster: Cluster, survivor: AgentProcess) -> bool:
    """Return whether the seed shows a member alive at the address of the process that is to remain."""
    row = cluster.seed.rows()[survivor.name]
    return (row["status"], row["address"]) == ("alive", survivor.gossip)


@pytest.mark.parametrize(("joins", "starts"), [(True, 3), (False, 1)], ids=["through a seed", "by its contacts"])
def test_copy_of_a_running_node_is_refused(three: Cluster, joins: bool, starts: int) -> None:
    original = three.agent("n3")
    before = _seen(three, original)
    copy = _copy(three, original)
    for _ in range(starts):
        copy.spawn(join=[three.seed.gossip] if joins else [])
        assert copy.wait_end(20) == 1
        assert "data directory was copied" in copy.stderr()
    assert not original.ended
    assert _shows(three, original)
    assert _seen(three, original) == before
    assert "has this node's identity" in original.messages()


def test_copy_replaces_a_paused_node(three: Cluster) -> None:
    """The original cannot respond while paused. When it resumes, it logs the conflict and exits."""
    original = three.agent("n2")
    copy = _copy(three, original)
    original.send_signal(signal.SIGSTOP)
    try:
        copy.start(join=[three.seed.gossip])
        wait_until("the copy is in", lambda: _shows(three, copy))
    finally:
        original.send_signal(signal.SIGCONT)
    assert original.wait_end(20) == 1
    assert LOST.format(copy.gossip) in original.stderr()
    assert not copy.ended
    assert _shows(three, copy)
    three.agents[three.agents.index(original)] = copy
    three.wait_all_alive()


def test_copy_of_a_killed_node_joins_at_once(three: Cluster) -> None:
    """A copy of a killed node joins at once, before a failure is detected: the old port refuses connections."""
    original = three.agent("n3")
    copy = _copy(three, original)
    original.kill()
    copy.start(join=[three.seed.gossip])
    assert wait_until("the copy is in", lambda: _shows(three, copy)) < 3
    three.agents[three.agents.index(original)] = copy
    three.wait_all_alive()


def test_volume_that_moved_leaves_one_process(tmp_path_factory: pytest.TempPathFactory) -> None:
    """A node without network is started again elsewhere from its volume.

    When the network heals exactly one process remains.
    """
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(4)
    cluster = Cluster(tmp_path_factory.mktemp("moved"), ("--profile", "local", "--http-allow-open"))

    def place(agent: AgentProcess, number: int) -> None:
        agent.bind, agent.http_bind = f"{address_of(number)}:{GOSSIP_PORT}", f"{address_of(number)}:{HTTP_PORT}"
        agent.run_in, agent.ask_from = partial(inside, network.hosts[number - 1]), partial(inside, network.switch)

    try:
        for number in (1, 2, 3):
            place(cluster.make(f"n{number}"), number)
        cluster.start_made()
        original = cluster.agent("n3")
        network.cut([3], [1, 2, 4])
        moved = _copy(cluster, original)
        place(moved, 4)
        moved.start()
        wait_until("the moved one is in", lambda: _shows(cluster, moved))
        assert not original.ended
        network.heal()
        assert original.wait_end(30) == 1
        assert LOST.format(moved.gossip) in original.stderr()
        assert _shows(cluster, moved)
        assert not moved.ended
    finally:
        cluster.take_down()
        network.take_down()
