"""Run the real Traefik against an agent, register services for it, and send requests through it."""

import threading
import time
from collections import Counter
from contextlib import contextmanager

from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.backends import routed_to
from tests.support.consul_cluster import consul_port, put
from tests.support.programs import running

PROVIDERS = {
    "consul-poll": ("consulcatalog", "refreshinterval=200ms"),
    "consul-watch": ("consulcatalog", "watch=true"),
    "nomad-poll": ("nomad", "refreshinterval=200ms"),
    "nomad-watch": ("nomad", "watch=true"),
}
MODES = {
    **PROVIDERS,
    "consul-stale": ("consulcatalog", "refreshinterval=200ms", "stale=true"),
    "consul-cache": ("consulcatalog", "refreshinterval=200ms", "cache=true"),
}


@contextmanager
def traefik(provider, agent, directory, token=""):
    """Run Traefik against an agent; yield the port of its entry point."""
    (name, *options), port = MODES[provider], free_port()
    if token:
        options.append(f"endpoint.token={token}")
    address = agent.url if name == "nomad" else f"127.0.0.1:{consul_port(agent)}"
    command = [
        *(find_program("traefik"), "--global.checknewversion=false", "--global.sendanonymoususage=false"),
        *(f"--entrypoints.web.address=127.0.0.1:{port}", "--providers.providersthrottleduration=10ms"),
        "--serverstransport.forwardingtimeouts.dialtimeout=2s",  # a silent backend causes a 504 after this time
        *(f"--providers.{name}.{one}" for one in (*options, f"endpoint.address={address}", "exposedbydefault=false")),
    ]
    with running(command, log=directory / f"traefik-{provider}.log", cwd=directory):
        yield port


class Results(Counter):
    """Counts the results of `routed_to`, and records when each was first and last seen, on the monotonic clock."""

    def __init__(self):
        super().__init__()
        self.first_at = {}
        self.last_at = {}

    def record(self, result):
        now = time.monotonic()
        self.first_at.setdefault(result, now)
        self.last_at[result] = now
        self[result] += 1


@contextmanager
def traffic(port, path="/", interval_s=0.02):
    """Send requests for as long as the block lasts; yield their `Results`."""
    seen, stop = Results(), threading.Event()

    def send():
        while not stop.wait(interval_s):
            seen.record(routed_to(port, path))

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield seen
    finally:
        stop.set()
        thread.join()


def offer(agent, port, name="web", address="127.0.0.1", path="/", check=None, **params):
    """Register an instance. It needs a check: Traefik's Consul watch sees only service names, tags and checks."""
    tags = ["traefik.enable=true", f"traefik.http.routers.{name}.rule=PathPrefix(`{path}`)"]
    service = {"Name": name, "Address": address, "Port": port, "Tags": tags}
    service["Check"] = check or {"TTL": "600s", "Status": "passing"}
    put(agent, "agent/service/register", service, **params)
