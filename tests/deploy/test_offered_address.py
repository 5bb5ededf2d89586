"""The address at which an `Offer` lists a server on 0.0.0.0. Network namespaces stand in for pods and hosts."""

import sys
from contextlib import ExitStack
from functools import partial

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.child import child_environ
from shoal.simulations.processes.network import NamespaceNetwork, address_of, inside, why_not
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

BESIDE_AGENT, ELSEWHERE = 1, 2
AGENT_IP, OTHER_IP = address_of(BESIDE_AGENT), address_of(ELSEWHERE)
NAT_IP = address_of(99)
"""An address that the agent advertises, but that no interface has."""
IN_A_POD = {"KUBERNETES_SERVICE_HOST": "10.96.0.1"}
TIMEOUT_S = 60.0
SERVER = """
import signal, socket, shoal, shoal.discovery
with socket.create_server(("0.0.0.0", 8000)), shoal.discovery.Offer(shoal.Client.from_environ(), "web", 8000):
    signal.pause()
"""


@pytest.fixture
def network():
    if reason := why_not():
        pytest.skip(reason)
    network = NamespaceNetwork(2)
    try:
        network.write_names("agent", [BESIDE_AGENT])
        yield network
    finally:
        network.take_down()


@pytest.mark.parametrize(
    ("advertised", "place", "agent_host", "environ", "expected"),
    [
        pytest.param(AGENT_IP, ELSEWHERE, "agent", IN_A_POD, OTHER_IP, id="agent in another pod"),
        pytest.param(NAT_IP, BESIDE_AGENT, "127.0.0.1", IN_A_POD, NAT_IP, id="sidecar behind NAT"),
        pytest.param(NAT_IP, BESIDE_AGENT, "agent", IN_A_POD, NAT_IP, id="host network behind NAT"),
        pytest.param(AGENT_IP, ELSEWHERE, "agent", {}, AGENT_IP, id="container that publishes its port"),
    ],
)
def test_server_is_listed_where_callers_reach_it(network, tmp_path, advertised, place, agent_host, environ, expected):
    options = ("--advertise", advertised, "--acl", "--http-allowed-host", "agent")
    agent = AgentProcess("agent", tmp_path, options)
    agent.launcher = network.launcher(BESIDE_AGENT)
    agent.ask_from = partial(inside, network.hosts[BESIDE_AGENT - 1])
    agent.bind, agent.http_bind = "0.0.0.0:7946", "0.0.0.0:4646"

    def listed_addresses():
        return [one["address"] for one in agent.ask("GET", "/v1/cluster/services/web").json()["instances"]]

    with ExitStack() as stack:
        stack.callback(agent.kill)
        agent.start()
        inherited = {name: value for name, value in child_environ().items() if name not in IN_A_POD}
        client = {"SHOAL_HTTP_ADDR": f"http://{agent_host}:4646", "SHOAL_TOKEN": agent.token}
        command = (*network.launcher(place), sys.executable, "-c", SERVER)
        stack.enter_context(running(command, env=inherited | client | environ))
        wait_until("the server is listed", listed_addresses, TIMEOUT_S)
        assert listed_addresses() == [expected]
