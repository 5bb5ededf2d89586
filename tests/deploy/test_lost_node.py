"""What the Kubernetes guide says about lost nodes, replayed with real agents and the settings of the manifests."""

import time
from collections import Counter

import pytest

from shoal.simulations.processes.network import why_not
from tests.deploy.manifest import NODE_AGENT
from tests.deploy.replay import NODES, TIMEOUT_S, is_ready, open_replay
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

NOTICED_AFTER_S = 50
"""How long Kubernetes keeps the pods of a dead node as endpoints: the default of --node-monitor-grace-period."""
AFTERWARD_S = 20
"""Longer than the TTL of the guide's script."""
LOOKUP_EVERY_S = 0.2
FOUNDS_CLUSTER_AFTER_S = 7
"""Without SHOAL_JOIN_REQUIRED, an agent that reaches no seed would be ready by then."""
LOST, *SURVIVORS = NODES


@pytest.fixture(autouse=True)
def _require_namespaces():
    if reason := why_not():
        pytest.skip(reason)


def look_up(agent):
    """Return the ID and the address of each passing instance."""
    response = agent.ask("GET", "/v1/cluster/services/worker", {"passing": "true"})
    instances = response.json()["instances"] if response.status == 200 else ()
    return {(one["id"], one["address"]) for one in instances}


def wait_for_replicas(replay, nodes):
    """Wait until every live agent lists exactly the replicas of some nodes."""
    wanted = replay.replicas_on(nodes)
    wait_until(f"all list {wanted}", lambda: all(look_up(one) == wanted for one in replay.live_agents), TIMEOUT_S)


def count_lookups(replay, duration_s):
    """Keep sending lookups to every live agent, and count them by whether they have every surviving replica."""
    counts = Counter()
    wanted = replay.replicas_on(SURVIVORS)
    ends_at = time.monotonic() + duration_s
    while time.monotonic() < ends_at:
        counts.update("complete" if look_up(agent) >= wanted else "incomplete" for agent in replay.live_agents)
        time.sleep(LOOKUP_EVERY_S)
    return counts


def test_with_node_agents_a_lost_node_costs_only_its_own_replica(tmp_path):
    with open_replay(tmp_path, NODE_AGENT) as replay:
        replay.start_agents("StatefulSet", "shoal")
        replay.start_agents("DaemonSet", NODE_AGENT)
        replay.start_replicas()
        wait_for_replicas(replay, NODES)

        replay.cut_power(LOST)
        lookups = count_lookups(replay, NOTICED_AFTER_S)
        assert all(look_up(agent) == replay.replicas_on(SURVIVORS) for agent in replay.live_agents)
        replay.remove_endpoints()
        lookups += count_lookups(replay, AFTERWARD_S)
        print("lookups:", lookups, "KiB:", [agent.rss_kib() for agent in replay.live_agents])  # noqa: T201
        assert list(lookups) == ["complete"]


def test_without_node_agents_replicas_return_once_kubernetes_notices(tmp_path):
    with open_replay(tmp_path, "shoal-http") as replay:
        replay.start_agents("StatefulSet", "shoal")
        replay.start_replicas()
        wait_for_replicas(replay, NODES)

        replay.cut_power(LOST)
        lost_at = time.monotonic()
        assert count_lookups(replay, NOTICED_AFTER_S)["incomplete"]
        replay.remove_endpoints()
        wait_for_replicas(replay, SURVIVORS)
        print(f"back {time.monotonic() - lost_at:.0f} s after the loss")  # noqa: T201


def test_last_pod_is_unready_after_a_restart_until_the_dead_pods_are_removed(tmp_path):
    with open_replay(tmp_path, "shoal-http") as replay:
        replay.start_agents("StatefulSet", "shoal")
        replay.cut_power(*NODES[:-1])
        (last,) = replay.live_agents
        last.kill()
        last.start()
        hold_for(2 * FOUNDS_CLUSTER_AFTER_S, "the pod is unready", lambda: not is_ready(last))

        replay.remove_endpoints()
        wait_until("the pod is ready", lambda: is_ready(last), TIMEOUT_S)
