"""Network faults: a partition into two halves that heals, and a path that loses only UDP."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.support.polling import hold_for, wait_until

pytestmark = pytest.mark.end_to_end

HEALED_WITHIN_S = 30.0
"""The promise for the local profile: the time from the healing until all show all members alive."""
PARTED_WITHIN_S = 40.0
"""The longest time until each half shows the other failed: two of five members, each detected separately."""
GOSSIP_PORT = 7946
HTTP_PORT = 4646


@pytest.fixture(scope="module")
def network() -> Iterator[NamespaceNetwork]:
    """Make six hosts on one switch."""
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(6)
    yield network
    network.take_down()


@pytest.fixture(scope="module")
def wired(network: NamespaceNetwork, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run a cluster with one member on each of five hosts."""
    cluster = Cluster(tmp_path_factory.mktemp("wired"), ("--profile", "local", "--http-allow-open"))
    try:
        for number, host in enumerate(network.hosts[:5], 1):
            agent = cluster.make(f"n{number}")
            agent.bind = f"{address_of(number)}:{GOSSIP_PORT}"
            agent.http_bind = f"{address_of(number)}:{HTTP_PORT}"
            agent.run_in = partial(inside, host)
            agent.ask_from = partial(inside, network.switch)
        cluster.seed.start()
        for agent in cluster.agents[1:]:
            agent.start(join=[cluster.seed.gossip])
        cluster.wait_all_alive()
        yield cluster
    finally:
        cluster.take_down()


def test_halves_converge_after_a_partition_heals(wired: Cluster, network: NamespaceNetwork) -> None:
    left, right = [1, 2], [3, 4, 5]
    network.cut(left, right)
    try:

        def parted() -> bool:
            views = {agent.name: agent.statuses() for agent in wired.agents}
            return all(
                views[f"n{one}"].get(f"n{other}") == ("alive" if (one in left) == (other in left) else "failed")
                for one in range(1, 6)
                for other in range(1, 6)
            )

        wait_until("each half holds the other failed, and itself alive", parted, PARTED_WITHIN_S)
    finally:
        network.heal()
    wired.wait_all_alive(HEALED_WITHIN_S)


def test_blocked_udp_between_two_members_fails_nobody(wired: Cluster, network: NamespaceNetwork) -> None:
    """Where UDP is blocked between two members, relayed probes and streams keep both alive for all."""
    wired.wait_all_alive()
    failed = len([entry for entry in wired.accusations() if entry["event"] == "member-failed"])
    network.cut([1], [2], "udp")
    try:
        hold_for(10, "nobody fails", lambda: all(
            status in ("alive", "suspect") for agent in wired.agents for status in agent.statuses().values()
        ))  # fmt: skip
    finally:
        network.heal()
    assert len([entry for entry in wired.accusations() if entry["event"] == "member-failed"]) == failed
    wired.wait_all_alive()


def test_isolated_member_returns_when_the_network_heals(wired: Cluster, network: NamespaceNetwork) -> None:
    wired.wait_all_alive()
    network.cut([4], [1, 2, 3, 5])
    try:
        wired.wait_seen("n4", "failed", timeout_s=PARTED_WITHIN_S)
    finally:
        network.heal()
    wired.wait_all_alive(HEALED_WITHIN_S)


def test_member_restarted_on_another_port_rejoins_without_seeds(
    wired: Cluster, network: NamespaceNetwork, tmp_path: Path
) -> None:
    wired.wait_all_alive()
    moved = wired.agent("n5")
    moved.kill()
    moved.bind = f"{address_of(5)}:{GOSSIP_PORT + 1}"
    moved.start()
    wait_until(
        "all show the new address",
        lambda: all(agent.rows()["n5"]["address"] == moved.gossip for agent in wired.agents),
    )
    wired.wait_all_alive()


def test_new_address_of_a_running_agent_is_announced(wired: Cluster, network: NamespaceNetwork) -> None:
    wired.wait_all_alive()
    network.lease(6, address_of(6))
    agent = wired.other("n6")
    agent.bind, agent.http_bind = f"0.0.0.0:{GOSSIP_PORT}", "off"
    agent.run_in = partial(inside, network.hosts[5])
    agent.start(join=[wired.seed.gossip])
    wired.wait_seen("n6", "alive")

    def is_at(number: int) -> bool:
        rows = [seer.rows()["n6"] for seer in wired.agents]
        return all(row["address"] == f"{address_of(number)}:{GOSSIP_PORT}" and row["status"] == "alive" for row in rows)

    assert is_at(6)
    network.lease(6, address_of(66))
    wait_until("all show the new address", lambda: is_at(66), 30)
    assert f"address changed: advertising {address_of(66)}:{GOSSIP_PORT} instead" in agent.messages()
    hold_for(5, "n6 is alive there", lambda: is_at(66))
    assert wired.seed.logged("member-restart", name="n6") == []
    agent.kill()
