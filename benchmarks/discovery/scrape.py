"""The time, CPU time and size of a Prometheus scrape of agents that have a large catalog."""

import time
from contextlib import closing
from statistics import median
from typing import NamedTuple

from shoal.benchmarks.discovery.agents import Api, ShoalAgents
from shoal.benchmarks.discovery.changes import Samples
from shoal.benchmarks.process_cost import read_used
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed

SCRAPES_PER_AGENT = 9
PAUSE_S = 0.1
"""Separates the scrapes of one agent, because its scheduler slows down reads that follow each other at once."""


class Scrape(NamedTuple):
    """The cost of scraping one agent. The size is that of the uncompressed body."""

    size_kb: float
    time_ms: float
    cpu_ms: float


def measure_scrapes(shoal: ShoalAgents) -> Samples:
    """Scrape every agent, and report the largest and the smallest response. Only a few agents export the catalog."""
    scrapes = [_scrape(process) for process in shoal.cluster.agents]
    largest = max(scrapes)
    smallest = min(scrapes)
    return {
        "largest time": [largest.time_ms],
        "largest cpu": [largest.cpu_ms],
        "largest size": [largest.size_kb],
        "smallest time": [smallest.time_ms],
        "smallest size": [smallest.size_kb],
    }


def _scrape(process: AgentProcess) -> Scrape:
    times_s = []
    cpu_s = []
    _, _, port = process.http_bind.rpartition(":")
    with closing(Api(int(port))) as api:
        for _ in range(SCRAPES_PER_AGENT):
            time.sleep(PAUSE_S)
            used = read_used(process.pid)
            began_at = time.perf_counter()
            reply = api.request("GET", "/metrics")
            times_s.append(time.perf_counter() - began_at)
            cpu_s.append(read_used(process.pid).cpu_s_since(used))
            if reply.status != 200:
                raise ExpectationFailed(f"{process.name} returned {reply.status} for /metrics")
    return Scrape(len(reply.body) / 1000, median(times_s) * 1000, median(cpu_s) * 1000)
