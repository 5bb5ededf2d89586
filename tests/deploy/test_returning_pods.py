"""Pods that come back with new addresses: real agents with the settings of deploy/kubernetes, each on its own host."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.deploy.manifest import pod_environ
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

PODS = (1, 2, 3)
RETURNED_WITHIN_S = 30.0
FIXED = ("SHOAL_NAME", "SHOAL_HTTP", "SHOAL_KEY_FILE")
"""Variables whose values are flags here: a test asks each pod at its own address."""


@pytest.fixture
def network() -> Iterator[NamespaceNetwork]:
    """Make a host for each pod."""
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(len(PODS))
    yield network
    network.take_down()


@pytest.fixture
def pods(network: NamespaceNetwork, tmp_path: Path) -> Iterator[Cluster]:
    """Start all pods at once, as podManagementPolicy Parallel does, and wait until each is ready."""
    environ = {key: value for key, value in pod_environ("shoal-0").items() if key not in FIXED}
    network.write_names(environ["SHOAL_JOIN"], PODS)
    cluster = Cluster(tmp_path, ("--profile", "local"))
    try:
        for number in PODS:
            pod = cluster.make(f"shoal-{number - 1}")
            pod.environ, pod.launcher = environ, network.launcher(number)
            pod.ask_from = partial(inside, network.switch)
            _place(pod, network, number, number)
            pod.spawn()
        _wait_agreed(cluster)
        yield cluster
    finally:
        cluster.take_down()


def _place(pod: AgentProcess, network: NamespaceNetwork, host: int, address: int) -> None:
    """Change the address of a pod's host, as a rescheduled pod gets another one."""
    network.lease(host, address_of(address))
    pod.environ = pod.environ | {"SHOAL_ADVERTISE": address_of(address)}
    pod.bind, pod.http_bind = "0.0.0.0:7946", f"{address_of(address)}:4646"


def _wait_agreed(cluster: Cluster) -> None:
    """Wait until every pod is ready, and shows all at their present addresses."""
    for pod in cluster.agents:
        pod.wait_listening()

    def is_agreed() -> bool:
        wanted = {pod.name: ("alive", pod.http_bind.replace(":4646", ":7946")) for pod in cluster.agents}
        views = [{name: (row["status"], row["address"]) for name, row in pod.view().items()} for pod in cluster.agents]
        return all(view == wanted for view in views)

    wait_until("all pods agree on who is where", is_agreed, RETURNED_WITHIN_S)

    def are_ready() -> bool:
        return all(pod.ask("GET", "/readyz").status == 200 for pod in cluster.agents)

    wait_until("all pods are ready", are_ready, RETURNED_WITHIN_S)


def test_pods_that_change_address_one_by_one_stay_members(network: NamespaceNetwork, pods: Cluster) -> None:
    """DNS still returns the old addresses, so each pod must rejoin from its data directory."""
    ids = [pod.id for pod in pods.agents]
    for number, pod in zip(PODS, pods.agents, strict=True):
        pod.kill()
        _place(pod, network, number, 100 + number)
        pod.spawn()
        _wait_agreed(pods)
    assert [pod.id for pod in pods.agents] == ids


def test_pods_that_all_move_at_once_find_each_other(network: NamespaceNetwork, pods: Cluster) -> None:
    """After a restart of the whole set, with no address as before, the service's name brings the pods together."""
    ids = [pod.id for pod in pods.agents]
    for pod in pods.agents:
        pod.kill()
    network.write_names(pods.seed.environ["SHOAL_JOIN"], [100 + number for number in PODS])
    for number, pod in zip(PODS, pods.agents, strict=True):
        _place(pod, network, number, 100 + number)
        pod.spawn()
    _wait_agreed(pods)
    assert [pod.id for pod in pods.agents] == ids
