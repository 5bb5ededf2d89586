"""The real Traefik keeps its route while its agent restarts or is cut off, and drops the instances of a failed node."""

import json
import signal
import time
from contextlib import ExitStack, contextmanager

import pytest

from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.backends import backend, routed_to
from tests.end_to_end.discovery.load_balancer import MODES, PROVIDERS, offer, traefik, traffic
from tests.support.consul_cluster import consul, print_figure, put, running_consul_cluster
from tests.support.effort import long_except
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

PAUSE_S = 9.0
"""The restarted agent gives up on its paused peers after about 4 s, and Traefik then queries its partial view."""
CUT_S = 4.0
"""How long a cut lasts after the agent has declared its peers failed."""
REACTION_S = 1.0
"""Time for Traefik to poll and to apply a new configuration."""


@pytest.mark.parametrize("provider", long_except(PROVIDERS, "nomad-watch"))
def test_route_follows_registrations(provider, tmp_path):
    find_program("traefik")
    with (
        running_consul_cluster(tmp_path, 1) as cluster,
        backend("a") as a,
        traefik(provider, cluster.seed, tmp_path) as port,
    ):
        wait_until("Traefik listens", lambda: routed_to(port) == 404)
        offer(cluster.seed, a)
        wait_until("the route exists", lambda: routed_to(port) == "a")
        put(cluster.seed, "agent/service/deregister/web")
        wait_until("the route is gone", lambda: routed_to(port) == 404)


@pytest.mark.long
@pytest.mark.parametrize("provider", PROVIDERS)
def test_no_404_during_restarts_and_no_502_after_a_failure(provider, tmp_path):
    find_program("traefik")
    consul_http = ("--consul-http", f"127.0.0.1:{free_port()}")
    with running_consul_cluster(tmp_path, 3, "--offer-metrics") as cluster, backend("a") as a, ExitStack() as doomed:
        peer, bystander, agent = cluster.agents

        def start():
            agent.start(*consul_http, join=[peer.gossip])

        def wait_ready():
            wait_until("the agent is ready", lambda: agent.ask("GET", "/readyz").status == 200)

        agent.kill()
        start()
        offer(peer, a)
        with traefik(provider, agent, tmp_path) as port:
            wait_until("the route exists", lambda: routed_to(port) == "a")
            with traffic(port) as restarts:
                for number, pause_s in ((signal.SIGTERM, 0), (signal.SIGINT, 0), (signal.SIGKILL, PAUSE_S)):
                    agent.send_signal(number)
                    agent.wait_end()
                    if pause_s:
                        peer.send_signal(signal.SIGSTOP)
                        bystander.send_signal(signal.SIGSTOP)
                    try:
                        start()
                        time.sleep(pause_s)
                    finally:
                        peer.send_signal(signal.SIGCONT)
                        bystander.send_signal(signal.SIGCONT)
                    wait_ready()
                    time.sleep(2 * REACTION_S)
                newcomer = cluster.spawn()
                newcomer.wait_listening()
                offer(newcomer, doomed.enter_context(backend("b")))
                wait_until("Traefik uses both backends", lambda: restarts["b"], 60)
            newcomer.kill()
            doomed.close()
            wait_until("the node is listed as failed", lambda: agent.sees(newcomer.name, "failed"))
            time.sleep(REACTION_S)
            with traffic(port) as after_failure:
                time.sleep(REACTION_S)
    print_figure(f"{provider}: during restarts {dict(restarts)}, after the failure {dict(after_failure)}")
    assert set(restarts) == {"a", "b"}
    assert set(after_failure) == {"a"}


@contextmanager
def paused(agents):
    """Silence some agents, as a firewall that drops their traffic would. Their backends stay reachable."""
    for agent in agents:
        agent.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        for agent in agents:
            agent.send_signal(signal.SIGCONT)


@pytest.mark.long
@pytest.mark.parametrize("acl", [False, True], ids=["open", "acl"])
@pytest.mark.parametrize(("size", "restarts"), [(3, False), (3, True), (2, True)], ids=["cut", "restart", "pair"])
def test_no_404_while_the_agent_is_cut_off(size, restarts, acl, tmp_path):
    """One Traefik for each mode reads from the same agent."""
    find_program("traefik")
    options = ("--offer-metrics", *(("--acl", "--no-loopback-reads") if acl else ()))
    consul_http = ("--consul-http", f"127.0.0.1:{free_port()}")
    with running_consul_cluster(tmp_path, size, *options) as cluster, backend("a") as a, ExitStack() as stack:
        *peers, agent = cluster.agents
        owner = peers[0]

        def restart():
            agent.kill()
            agent.start(*consul_http, join=[owner.gossip])

        restart()
        offer(owner, a, token=owner.token)
        if size > 2:  # the agent stores an external service, so its list is not empty after a restart
            external = {"Node": "rds", "Address": "192.0.2.1", "Service": {"Service": "db"}}
            assert consul(owner, "PUT", "catalog/register", {"token": owner.token}, external).status == 200
        scopes = {"name": "traefik", "scopes": ["service:read", "node:read"]}
        token = json.loads(agent.ask("POST", "/v1/cluster/tokens", body=scopes).body)["token"] if acl else ""
        ports = {mode: stack.enter_context(traefik(mode, agent, tmp_path, token)) for mode in MODES}
        wait_until("the routes exist", lambda: all(routed_to(port) == "a" for port in ports.values()), 60)

        seen = {mode: stack.enter_context(traffic(port)) for mode, port in ports.items()}
        with paused(peers):
            if restarts:
                restart()
            wait_until("the peers are failed", lambda: all(agent.sees(peer.name, "failed") for peer in peers), 60)
            time.sleep(CUT_S)
        wait_until("the peers are back", lambda: all(agent.sees(peer.name, "alive") for peer in peers), 60)
        offer(agent, stack.enter_context(backend("b")), token=agent.token)
        # Traefik backs off after errors. This shows that each mode has read the catalog again.
        resumed_s = wait_until("every mode follows again", lambda: all(one["b"] for one in seen.values()), 120)
        results = {mode: dict(counts) for mode, counts in seen.items()}
    print_figure(f"all modes followed {resumed_s:.1f} s after the cut: {results}")
    assert {mode: set(counts) for mode, counts in results.items()} == {mode: {"a", "b"} for mode in MODES}
