"""Requests through `shoal.httpx` while the servers behind a name are restarted and killed, and their CPU time.

Each host has its own network and agent. The first one calls, and each of the others runs a FastAPI app under uvicorn.
"""

import signal
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import cycle, islice
from pathlib import Path
from typing import NamedTuple

import httpx

from shoal.benchmarks.discovery.callers import URL, Callers
from shoal.benchmarks.discovery.hosts import Hosts, running_hosts
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.process import Process
from shoal.benchmarks.progress import Progress
from shoal.httpx import Transport
from shoal.simulations.machine import ROOT
from shoal.simulations.processes.agent_process import wait_until
from shoal.simulations.processes.network import address_of

PORT = 8000
STEP_MAX_S = 120.0
CPU_RATIO_MAX = 1.15


class Scale(NamedTuple):
    """How much to measure."""

    get_count: int
    """At least this many in each stage."""
    outage_s: float
    round_count: int
    round_size: int


SCALE = Scale(get_count=5_000, outage_s=15, round_count=21, round_size=500)
TINY_SCALE = Scale(get_count=50, outage_s=1, round_count=1, round_size=10)


class _Fleet:
    """The servers, by the number of their host."""

    def __init__(self, hosts: Hosts, outage_s: float) -> None:
        self.numbers = range(2, len(hosts.agents) + 1)
        self.posts_file = hosts.directory / "posts"
        self.caller = hosts.shoal_processes[0]
        self._hosts = hosts
        self._outage_s = outage_s
        self._servers: dict[int, Process] = {}

    def start(self, number: int) -> None:
        """Start a server, and wait until the caller's agent lists it."""
        agent = self._hosts.shoal_processes[number - 1]
        environ = {
            "SHOAL_HTTP_ADDR": agent.url,
            "SHOAL_TOKEN": agent.token,
            "UVICORN_PORT": str(PORT),
            "POSTS_FILE": str(self.posts_file),
        }
        command = [sys.executable, "-m", "uvicorn", "shoal.benchmarks.discovery.served_app:app"]
        earlier = self._instances_on(number)
        with agent.run_in():
            self._servers[number] = Process([*command, "--host", "0.0.0.0", "--log-level", "warning"], environ=environ)
        wait_until("the server is listed", lambda: self._instances_on(number) - earlier, STEP_MAX_S)

    def close(self) -> None:
        for server in self._servers.values():
            server.close()

    def restart_each(self) -> None:
        for number in self.numbers:
            with self._servers[number] as server:
                server.terminate()
                server.wait(STEP_MAX_S)
            self.start(number)

    def kill_one(self) -> None:
        self._servers[2].close()
        time.sleep(self._outage_s)
        self.start(2)

    def restart_agents(self) -> None:
        for agent in self._hosts.shoal_processes[:2]:
            agent.send_signal(signal.SIGTERM)
            agent.wait_end()
            time.sleep(self._outage_s / 3)
            agent.start()

    def cut_power(self) -> None:
        self._hosts.network.split([2])
        time.sleep(self._outage_s)

    def _instances_on(self, number: int) -> set[str]:
        instances = self.caller.get("/v1/cluster/services/web?passing")["instances"]
        return {one["id"] for one in instances if one["address"] == address_of(number)}


def measure_calls(directory: Path, host_count: int, loss_percent: int, scale: Scale) -> Iterator[Figure]:
    """Measure the CPU time, and then run each stage under load."""
    with running_hosts(directory, host_count, ROOT) as hosts, closing(_Fleet(hosts, scale.outage_s)) as fleet:
        for number in fleet.numbers:
            fleet.start(number)
        with fleet.caller.run_in(), httpx.Client(transport=Transport(fleet.caller.client())) as http:
            yield from _measure_cpu(http, [f"http://{address_of(number)}:{PORT}/" for number in fleet.numbers], scale)
            if loss_percent:
                hosts.network.lose(loss_percent)
            callers = Callers(http)
            yield from _run_stage("rolling restart", fleet.restart_each, callers, scale)
            yield from _run_stage("kill -9", fleet.kill_one, callers, scale)
            yield from _run_stage("agent restarts", fleet.restart_agents, callers, scale)
            yield from _run_stage("power cut", fleet.cut_power, callers, scale, failed_max=None)
        arrivals = Counter(fleet.posts_file.read_text().split())
        yield figure("POSTs that arrived twice", "", [sum(count > 1 for count in arrivals.values())], at_most=0)


def _run_stage(
    name: str, act: Callable[[], None], callers: Callers, scale: Scale, failed_max: int | None = 0
) -> Iterator[Figure]:
    Progress("discovery").report(f"calling during: {name}")
    before = callers.counts()

    def wait_for_gets(count: int) -> None:
        wait_until("enough GETs have run", lambda: (callers.counts() - before)["GET"] >= count, STEP_MAX_S)

    with callers.running():
        wait_for_gets(scale.get_count // 10)  # which opens the connections
        act()
        wait_for_gets(scale.get_count)
    counts = callers.counts() - before
    yield figure(f"{name}: GETs", "", [counts["GET"]])
    yield figure(f"{name}: GETs that failed", "", [counts["GET failed"]], at_most=failed_max)
    yield figure(f"{name}: POSTs", "", [counts["POST"]])
    yield figure(f"{name}: POSTs that failed", "", [counts["POST failed"]])
    yield figure(f"{name}: failures without a connection", "", [counts["failed to connect"]], at_most=0)


def _measure_cpu(http: httpx.Client, addresses: list[str], scale: Scale) -> Iterator[Figure]:
    """Compare with plain httpx, which calls the same servers in turn. The first round only warms both up."""
    samples: dict[str, list[float]] = {"plain": [], "transport": []}
    with httpx.Client(trust_env=False) as plain:
        contenders = [("plain", plain, addresses), ("transport", http, [URL])]
        for _ in range(scale.round_count + 1):
            contenders.reverse()
            for name, client, urls in contenders:
                began_s = time.process_time()
                for url in islice(cycle(urls), scale.round_size):
                    client.get(url).raise_for_status()
                samples[name].append((time.process_time() - began_s) / scale.round_size * 1e6)
    plain_us, transport_us = samples["plain"][1:], samples["transport"][1:]
    yield figure("plain httpx: CPU per GET", "µs", plain_us)
    yield figure("transport: CPU per GET", "µs", transport_us)
    ratios = [own / other for own, other in zip(transport_us, plain_us, strict=True)]
    yield figure("transport: ratio", "", ratios, at_most=CPU_RATIO_MAX)
