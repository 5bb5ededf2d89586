"""Many services with TTL checks on one node of three, and many blocking queries at once on one node.

Small numbers run with the suite. The promised sizes, with their figures printed:

    SHOAL_CONSUL_SERVICES=1000 SHOAL_CONSUL_WAITERS=2000 \\
        .venv/bin/python -m pytest -s tests/end_to_end/consul/test_load.py
"""

import http.client
import json
import os
import resource
import selectors
import socket
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from shoal.benchmarks.process_cost import read_used
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import consul, consul_port, get, print_figure, put, running_consul_cluster
from tests.support.http import connect
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

SERVICES = int(os.environ.get("SHOAL_CONSUL_SERVICES", "100"))
WAITERS = int(os.environ.get("SHOAL_CONSUL_WAITERS", "300"))
IDLE_S = float(os.environ.get("SHOAL_CONSUL_IDLE_S", "2"))
"""For how long an idle node is measured."""
IDLE_BYTES_MAX = 1024.0
"""Bytes that a node sends in a second at most while nothing changes."""
WAITER_KIB_MAX = 48.0
"""Memory of one blocking query: 96 MiB for 2,000."""
SPREAD_TIMEOUT_S = 60.0
TICKS = os.sysconf("SC_CLK_TCK")


@contextmanager
def _asking(agent: AgentProcess) -> Iterator[http.client.HTTPConnection]:
    with closing(connect(consul_port(agent), 20)) as connection:
        yield connection


def cpu_s(agent: AgentProcess) -> float:
    """Return the processor time that the agent's process has used."""
    fields = Path(f"/proc/{agent.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / TICKS


def idle_cpu(agent: AgentProcess) -> float:
    """Return how much of a core an agent uses while it gets no requests."""
    before = read_used(agent.pid)  # not in ticks, whose rounding alone can be more than the result
    time.sleep(IDLE_S)
    return read_used(agent.pid).cpu_s_since(before) / IDLE_S


def idle_bytes(cluster: Cluster) -> dict[str, float]:
    """Return how many bytes each node sends in a second while nothing changes."""
    sent = {agent.name: agent.metric("shoal_bytes_total", direction="out") for agent in cluster.agents}
    begun = time.monotonic()
    time.sleep(IDLE_S)
    now = {agent.name: agent.metric("shoal_bytes_total", direction="out") for agent in cluster.agents}
    return {name: round((now[name] - sent[name]) / (time.monotonic() - begun), 1) for name in sent}


def register_many(agent: AgentProcess) -> float:
    """Register the services over one connection, each with a passing TTL check; return the seconds that it took."""
    begun = time.monotonic()
    with _asking(agent) as connection:
        for number in range(SERVICES):
            service = {
                "Name": f"service-{number}", "Port": 8000 + number, "Tags": ["v1", "blue"],
                "Meta": {"team": "platform", "version": "1.2.3"}, "Check": {"TTL": "10m", "Status": "passing"},
            }  # fmt: skip
            connection.request("PUT", "/v1/agent/service/register", json.dumps(service))
            answer = connection.getresponse()
            assert (answer.status, answer.read()) == (200, b"")
    return time.monotonic() - begun


@pytest.mark.long
def test_many_services_converge_and_gossip_goes_quiet(tmp_path: Path) -> None:
    with running_consul_cluster(tmp_path, 3) as cluster:
        owner, third = cluster.agent("n1"), cluster.agent("n3")
        wait_until("n3 lists itself", lambda: len(get(third, "catalog/nodes")) == 3)
        rss, cpu = {agent.name: agent.rss_kib() for agent in cluster.agents}, cpu_s(owner)
        took = register_many(owner)
        spent = cpu_s(owner) - cpu

        def has_all() -> bool:
            reply = consul(third, "GET", "health/state/passing")
            return len(reply.json()) == SERVICES + 3 and len(get(third, "catalog/services")) == SERVICES + 1

        spread = wait_until("n3 has all services and checks", has_all, SPREAD_TIMEOUT_S)
        begun = time.monotonic()
        put(owner, f"agent/check/warn/service:service-{SERVICES - 1}")
        wait_until("n3 has a change of one", lambda: len(get(third, "health/state/warning")) == 1, SPREAD_TIMEOUT_S)
        change = time.monotonic() - begun
        seen: list[dict[str, float]] = []

        def is_idle() -> bool:
            seen.append(idle_bytes(cluster))
            return all(sent < IDLE_BYTES_MAX for sent in seen[-1].values())

        rested = wait_until(f"each node sends less than {IDLE_BYTES_MAX} bytes/s", is_idle, SPREAD_TIMEOUT_S)
        grown = {agent.name: agent.rss_kib() - rss[agent.name] for agent in cluster.agents}
        print_figure(
            f"""
{SERVICES} services registered in {took:.2f} s ({spent:.2f} s of processor), on n3 {spread:.2f} s later
one change {change:.2f} s; resident memory before {rss} KiB, grown by {grown} KiB
idle {rested:.0f} s later: bytes/s {seen[-1]}, processor {idle_cpu(owner):.4f}"""
        )


def test_many_blocked_queries_cost_little_and_all_wake(tmp_path: Path) -> None:
    """CPU time is only printed. `test_blocking_queries_do_no_work_while_they_wait` counts the work instead."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = WAITERS * 2 + 256
    if hard != resource.RLIM_INFINITY and hard < wanted:
        pytest.skip(f"this machine allows {hard} open files, {wanted} are wanted")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, wanted), hard))  # the agents inherit it
    with running_consul_cluster(tmp_path, 2) as cluster:
        owner, asked = cluster.agents
        put(owner, "agent/service/register", {"Name": "web", "Check": {"TTL": "10m", "Status": "passing"}})
        wait_until("n2 has it", lambda: get(asked, "health/service/web"))
        index = consul(asked, "GET", "health/service/web").index
        assert asked.metric("shoal_http_waiting_requests") == 0
        quiet_cpu, quiet_kib = idle_cpu(asked), asked.rss_kib()
        with _waiting(asked, index) as sockets:
            wait_until(
                "all queries wait", lambda: asked.metric("shoal_http_waiting_requests") == WAITERS, SPREAD_TIMEOUT_S
            )
            grown_kib, cpu = asked.rss_kib() - quiet_kib, idle_cpu(asked)
            begun, before = time.monotonic(), cpu_s(asked)
            put(owner, "agent/check/warn/service:web", note="wake up")
            _read_all(sockets)
            took, spent = time.monotonic() - begun, cpu_s(asked) - before
        print_figure(
            f"""
{WAITERS} blocked queries: {grown_kib} KiB more ({grown_kib / WAITERS:.1f} each)
processor {quiet_cpu:.4f} without and {cpu:.4f} with
all answered {took:.2f} s after a change, for {spent:.2f} s of processor"""
        )
        assert grown_kib / WAITERS < WAITER_KIB_MAX


@contextmanager
def _waiting(agent: AgentProcess, index: int) -> Iterator[list[socket.socket]]:
    request = f"GET /v1/health/service/web?index={index}&wait=9m HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode()
    sockets: list[socket.socket] = []
    try:
        for _ in range(WAITERS):
            sockets.append(socket.create_connection(("127.0.0.1", consul_port(agent)), timeout=20))
            sockets[-1].sendall(request)
        yield sockets
    finally:
        for each in sockets:
            each.close()


def _read_all(sockets: list[socket.socket]) -> None:
    """Read an answer from each query: 200, with the change in it."""
    until = time.monotonic() + SPREAD_TIMEOUT_S
    with selectors.DefaultSelector() as selector:
        for each in sockets:
            each.setblocking(False)
            selector.register(each, selectors.EVENT_READ, bytearray())
        while selector.get_map():
            assert time.monotonic() < until, f"{len(selector.get_map())} queries were not answered"
            for key, _ in selector.select(1.0):
                data = key.fileobj.recv(65536)  # type: ignore[union-attr]
                assert data, f"closed after {bytes(key.data[:200])!r}"
                key.data.extend(data)
                if b"wake up" in key.data:
                    assert key.data.startswith(b"HTTP/1.1 200")
                    selector.unregister(key.fileobj)
