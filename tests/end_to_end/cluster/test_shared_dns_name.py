"""One DNS name for all nodes, as of a headless service: each node finds its own address among the others."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import SUBNET, NamespaceNetwork, address_of, inside, why_not
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

NAME = "shoal.test"
JOINED_WITHIN_S = 30.0
"""Time after all listen; it takes 2 to 3 s on an idle machine."""


@pytest.fixture(scope="module")
def network() -> Iterator[NamespaceNetwork]:
    """Make three hosts on one switch."""
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(3)
    yield network
    network.take_down()


@pytest.fixture
def cluster(network: NamespaceNetwork, tmp_path: Path) -> Iterator[Cluster]:
    """Prepare one agent on each host."""
    cluster = Cluster(tmp_path, ("--profile", "local", "--http-allow-open", "--join", NAME))
    for number in range(1, 4):
        agent = cluster.make(f"n{number}")
        agent.bind, agent.http_bind = f"{address_of(number)}:7946", f"{address_of(number)}:4646"
        agent.launcher = network.launcher(number)
        agent.ask_from = partial(inside, network.switch)
    yield cluster
    cluster.take_down()


def test_nodes_that_start_together_find_each_other(network: NamespaceNetwork, cluster: Cluster) -> None:
    """Three nodes that start together form a cluster, although the resolver puts each one's own address first."""
    network.write_names(NAME, [1, 2, 3])
    for agent in cluster.agents:
        agent.spawn()
    for agent in cluster.agents:
        agent.wait_listening()
    cluster.wait_all_alive(JOINED_WITHIN_S)
    wait_until("all are ready", lambda: all(agent.ask("GET", "/readyz").status == 200 for agent in cluster.agents))


def test_first_node_starts_the_cluster_and_stays_ready(network: NamespaceNetwork, cluster: Cluster) -> None:
    first, *others = cluster.agents
    network.write_names(NAME, [1, 2, 3])
    first.start()
    wait_until("it is ready", lambda: first.ask("GET", "/readyz").status == 200)
    silent = ", ".join(agent.bind for agent in others)
    assert first.ask("GET", "/readyz").json()["warnings"] == [f"running alone: no response from {NAME} ({silent})"]
    assert f"not joined through {NAME} yet: {SUBNET}." in first.messages()

    network.write_names(NAME, [2, 3])
    hold_for(3, "it stays ready", lambda: first.ask("GET", "/readyz").status == 200)

    network.write_names(NAME, [1, 2, 3])
    for agent in others:
        agent.start()
    cluster.wait_all_alive(JOINED_WITHIN_S)
