"""Runs loads against one agent of a cluster of three, while a client with a token keeps reading and writing."""

import json
import re
import resource
import ssl
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Final

import trio

from shoal.benchmarks.flood.loads import LARGE_SERVICE, WATCHED_SERVICE, Load, Target, run_load
from shoal.benchmarks.release import SHOAL
from shoal.node.tls.x509 import HostKey
from shoal.simulations.processes.cluster import measured_cluster
from shoal.simulations.processes.port_block import free_address

REQUEST_TIMEOUT_S: Final = 30.0
REQUEST_PAUSE_S: Final = 0.2


@dataclass(slots=True)
class Outcome:
    """What happened to the agent and to its ordinary client."""

    peak_mib: float = 0.0
    """The agent's peak resident memory; zero if it has died."""
    accusations: int = 0
    """How often a member was suspected or declared failed."""
    served: int = 0
    failed: int = 0
    slowest_s: float = 0.0


def run_trial(
    directory: Path,
    tree: Path,
    server: str,
    loads: Sequence[Load],
    hold_s: float,
    *,
    cgroup: Path | None,
    has_tls: bool,
) -> Outcome:
    """Start the loads together, and keep them up for `hold_s`. The flooded agent runs in `cgroup`, if one is given."""
    hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with measured_cluster(directory) as cluster:
        secret = directory / "rpc.secret"
        secret.touch(0o600)
        secret.write_text("the secret of a benchmark")
        addresses = {"consul_http": free_address(), "rpc": free_address()}
        options = ["--acl", "--http-server", server, "--consul-http", addresses["consul_http"]]
        tls = None
        if has_tls:
            certificate_file = directory / "host.pem"
            tls = _write_certificate(certificate_file)
            options += ["--http-tls-cert", str(certificate_file), "--http-tls-key", str(certificate_file)]
        agent = cluster.make("flooded", *options, "--rpc", addresses["rpc"], "--rpc-auth-file", str(secret))
        addresses["http"] = agent.http_bind
        cluster.make("n2")
        cluster.make("n3")
        for one in cluster.agents:
            one.command = SHOAL
            one.environ["PYTHONPATH"] = str(tree)
            one.start(join=[] if one is agent else [agent.gossip])
        cluster.wait_seen(agent.name, "alive")
        if cgroup is not None:
            (cgroup / "cgroup.procs").write_text(str(agent.pid))
        target = _prepare(Target(addresses, agent.token, 0, tls))
        outcome = trio.run(_flood, target, loads, hold_s)
        outcome.accusations = len(cluster.accusations())
        if not agent.ended:
            peak = re.findall(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{agent.pid}/status").read_text())
            outcome.peak_mib = int(peak[0]) / 1_024
        return outcome


def _write_certificate(file: Path) -> ssl.SSLContext:
    """Write a self-signed certificate with its key, and return a client context that trusts it."""
    certificate = HostKey().sign_itself()
    file.touch(0o600)
    file.write_text(certificate.with_key)
    return ssl.create_default_context(cadata=certificate.pem)


def _prepare(target: Target) -> Target:
    """Register the services that the loads read, and return the target with the catalog's index."""
    tags = [f"{number}-{'x' * 4_000}" for number in range(7)]
    services: list[object] = [{"Name": LARGE_SERVICE, "ID": f"large-{number}", "Tags": tags} for number in range(70)]
    services += [{"Name": WATCHED_SERVICE, "ID": f"web-{number}", "Port": 80} for number in range(200)]
    for service in services:
        _request(target, "PUT", "/v1/agent/service/register", service)
    time.sleep(1)
    return replace(target, index=int(_request(target, "GET", "/v1/catalog/services") or 0))


def _request(target: Target, method: str, path: str, body: object = None) -> str | None:
    """Send a request to Consul's listener on a new connection, and return the index of its response."""
    address = target.addresses["consul_http"]
    if target.tls is None:
        connection = HTTPConnection(address, timeout=REQUEST_TIMEOUT_S)
    else:
        connection = HTTPSConnection(address, timeout=REQUEST_TIMEOUT_S, context=target.tls)
    try:
        connection.request(method, path, None if body is None else json.dumps(body), {"X-Consul-Token": target.token})
        response = connection.getresponse()
        content = response.read()
    finally:
        connection.close()
    if response.status != 200:
        raise HTTPException(f"{method} {path}: {response.status} {content[:200]!r}")
    return response.getheader("X-Consul-Index")


async def _flood(target: Target, loads: Sequence[Load], hold_s: float) -> Outcome:
    outcome = Outcome()
    async with trio.open_nursery() as clients:
        clients.start_soon(_use_ordinarily, target, outcome)
        async with trio.open_nursery() as starting:
            for load in loads:
                starting.start_soon(run_load, clients, load, target)
        await trio.sleep(hold_s / 2)
        change = {"Name": WATCHED_SERVICE, "ID": "web-0", "Port": 81}
        await _count_request(target, outcome, "PUT", "/v1/agent/service/register", change)
        await trio.sleep(hold_s / 2)
        clients.cancel_scope.cancel()
    return outcome


async def _use_ordinarily(target: Target, outcome: Outcome) -> None:
    """Its write repeats a registration, so that it wakes no watcher."""
    unchanged = {"Name": WATCHED_SERVICE, "ID": "web-1", "Port": 80}
    while True:
        await _count_request(target, outcome, "GET", f"/v1/health/service/{WATCHED_SERVICE}")
        await _count_request(target, outcome, "PUT", "/v1/agent/service/register", unchanged)
        await trio.sleep(REQUEST_PAUSE_S)


async def _count_request(target: Target, outcome: Outcome, method: str, path: str, body: object = None) -> None:
    began = time.monotonic()
    try:
        await trio.to_thread.run_sync(_request, target, method, path, body)
    except (OSError, HTTPException) as error:
        print(f"An ordinary request failed after {time.monotonic() - began:.1f} s: {error!r}", file=sys.stderr)
        outcome.failed += 1
    else:
        outcome.served += 1
    outcome.slowest_s = max(outcome.slowest_s, time.monotonic() - began)
