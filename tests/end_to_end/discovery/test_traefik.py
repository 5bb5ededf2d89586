"""The real Traefik keeps its route while its agent restarts, and drops the instances of a failed node."""

import signal
import threading
import time
from collections import Counter
from contextlib import ExitStack, contextmanager

import pytest

from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.backends import backend, routed_to
from tests.support.consul_cluster import consul_port, print_figure, put, running_consul_cluster
from tests.support.effort import long_except
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end

PROVIDERS = {
    "consul-poll": ("consulcatalog", "refreshinterval=200ms"),
    "consul-watch": ("consulcatalog", "watch=true"),
    "nomad-poll": ("nomad", "refreshinterval=200ms"),
    "nomad-watch": ("nomad", "watch=true"),
}
TAGS = ["traefik.enable=true", "traefik.http.routers.web.rule=PathPrefix(`/`)"]
PAUSE_S = 9.0
"""The restarted agent gives up on its paused peers after about 4 s, and Traefik then queries its partial view."""
REACTION_S = 1.0
"""Time for Traefik to poll and to apply a new configuration."""


@contextmanager
def traefik(provider, agent, directory):
    """Run Traefik against an agent; yield the port of its entry point."""
    (name, mode), port = PROVIDERS[provider], free_port()
    address = agent.url if name == "nomad" else f"127.0.0.1:{consul_port(agent)}"
    command = [
        *(find_program("traefik"), "--global.checknewversion=false", "--global.sendanonymoususage=false"),
        *(f"--entrypoints.web.address=127.0.0.1:{port}", "--providers.providersthrottleduration=10ms"),
        *(f"--providers.{name}.{one}" for one in (mode, f"endpoint.address={address}", "exposedbydefault=false")),
    ]
    with running(command, log=directory / "traefik.log", cwd=directory):
        yield port


@contextmanager
def traffic(port):
    """Send requests for as long as the block lasts; yield the count of each result."""
    seen, stop = Counter(), threading.Event()

    def send():
        while not stop.wait(0.02):
            seen[routed_to(port)] += 1

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield seen
    finally:
        stop.set()
        thread.join()


def offer(agent, port):
    """Register an instance. It needs a check: Traefik's Consul watch sees only service names, tags and checks."""
    service = {"Name": "web", "Address": "127.0.0.1", "Port": port, "Tags": TAGS}
    put(agent, "agent/service/register", {**service, "Check": {"TTL": "600s", "Status": "passing"}})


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
        peer, bystander, agent = cluster.agents  # a node that loses its only peer would trust its empty catalog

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
