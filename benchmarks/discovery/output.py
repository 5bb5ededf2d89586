"""What passing checks cost an idle cluster if their pages have a timestamp.

Each agent has its own network. Its checks read a page on its own loopback interface, so the traffic that it sends to
the switch is gossip alone.

The idle period is shorter than `check_update_interval`, so the figures leave out the occasional publication of a
check's output.
"""

import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import TCPServer
from threading import Thread

from shoal.benchmarks.discovery.agents import Agent, Api
from shoal.benchmarks.discovery.changes import VISIBLE_MAX_S
from shoal.benchmarks.discovery.hosts import Hosts, running_hosts
from shoal.benchmarks.figure import Figure, figure
from shoal.benchmarks.process_cost import read_sent
from shoal.benchmarks.progress import Progress
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until

ROWS = (("output cpu", "ms/s"), ("output bytes", "B/s"))
"""The key and the unit. Costs are per agent, and bytes include IP headers."""
CHECK_INTERVAL_S = 10
"""The interval in Consul's examples."""


@dataclass(frozen=True, slots=True)
class Scale:
    """The scale of a run."""

    agent_count: int
    checks_per_agent: int
    settle_s: float
    """The pause after the first results, in which retransmissions end and network coordinates converge."""
    idle_s: float


SCALE = Scale(agent_count=20, checks_per_agent=10, settle_s=20, idle_s=60)
"""The idle period spans two sync intervals of the lan profile."""
TINY_SCALE = Scale(agent_count=2, checks_per_agent=2, settle_s=0, idle_s=CHECK_INTERVAL_S)


def measure_output(directory: Path, trees: Mapping[str, Path], scale: Scale) -> Iterator[Figure]:
    """Yield the figures of each tree."""
    costs = {}
    for name, tree in trees.items():
        Progress("discovery").report(f"running checks with a timestamp on {scale.agent_count} agents of {name}")
        costs[name] = _measure_cluster(directory / f"output-{name}", tree, scale)
    for key, unit in ROWS:
        for name, own in costs.items():
            yield figure(f"{name}: {key}", unit, [own[key]])


def _measure_cluster(directory: Path, tree: Path, scale: Scale) -> dict[str, float]:
    with running_hosts(directory, scale.agent_count, tree) as hosts, ExitStack() as stack:
        for agent in hosts.agents:
            _register(agent, stack.enter_context(_serving_page(agent)), scale.checks_per_agent)
        check_count = scale.agent_count * scale.checks_per_agent
        for agent in hosts.agents:
            wait_until(f"{agent.name} lists all checks", partial(_lists_all, agent, check_count), VISIBLE_MAX_S)
        time.sleep(scale.settle_s)
        costs = _measure_idle(hosts, scale.idle_s)
        if hosts.count_verdicts() or not all(_lists_all(agent, check_count) for agent in hosts.agents):
            raise ExpectationFailed("a member or a check failed during the measurement; is the machine busy?")
        return costs


class _TimestampPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        body = b'{"status": "ok", "time": %.3f}' % time.time()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Log no requests."""


@contextmanager
def _serving_page(agent: Agent) -> Iterator[int]:
    """Serve the health page in an agent's network until the block ends, and yield its port."""
    with agent.enter():
        server = TCPServer(("127.0.0.1", 0), _TimestampPage)  # HTTPServer would look up the host's name
    with server:
        Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def _register(agent: Agent, port: int, count: int) -> None:
    check = {"HTTP": f"http://127.0.0.1:{port}/health", "Interval": f"{CHECK_INTERVAL_S}s"}
    with closing(Api(agent.port, agent.enter)) as api:
        for number in range(count):
            api.put("/v1/agent/service/register", {"Name": f"web{number}", "Port": port, "Check": check})


def _lists_all(agent: Agent, check_count: int) -> bool:
    """Return whether an agent lists the HTTP checks of all agents as passing."""
    with closing(Api(agent.port, agent.enter)) as api:
        return api.request("GET", "/v1/health/state/passing").body.count(b'"CheckID":"service:') == check_count


def _measure_idle(hosts: Hosts, duration_s: float) -> dict[str, float]:
    def read_means() -> tuple[float, float]:
        return hosts.cpu_s(), sum(read_sent(agent.pid).byte_count for agent in hosts.agents) / len(hosts.agents)

    began_at = time.monotonic()
    cpu_before_s, bytes_before = read_means()
    time.sleep(duration_s)
    cpu_after_s, bytes_after = read_means()
    elapsed_s = time.monotonic() - began_at
    return {
        "output cpu": 1e3 * (cpu_after_s - cpu_before_s) / elapsed_s,
        "output bytes": (bytes_after - bytes_before) / elapsed_s,
    }
