"""A cluster of real agents with Consul listeners, and shortcuts for requests to them."""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlencode

from shoal.protocol.catalog.check import is_pending_id
from shoal.simulations.processes.agent_process import SEEN_TIMEOUT_S, AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.support.http import Reply, request
from tests.support.polling import wait_until

CONSUL = ("--consul-http", "127.0.0.1:0")
SEEN_WITHIN_S = 1.0
"""How long a change of one node's services takes at most to reach every catalog of a small cluster, in the local
profile."""

Params = dict[str, str] | list[tuple[str, str]]


def print_figure(text: str) -> None:
    """Print a measured figure, which pytest shows with -s."""
    sys.stdout.write(f"{text}\n")


def consul_port(agent: AgentProcess) -> int:
    """Return the port of an agent's Consul listener on loopback."""
    return int(str(agent.listening["consul_http"]).rsplit(":", 1)[1])


def consul(
    agent: AgentProcess,
    method: str,
    path: str,
    params: Params | None = None,
    body: Any = None,
    timeout_s: float = 15.0,
) -> Reply:
    """Make a request under /v1; return its answer, whatever the status."""
    target = f"/v1/{quote(path, safe='/:%')}" + (f"?{urlencode(params)}" if params else "")
    return request(consul_port(agent), method, target, None if body is None else json.dumps(body), timeout_s=timeout_s)


def put(agent: AgentProcess, path: str, body: Any = None, **params: str) -> None:
    """Make a change; fail unless it is answered with 200."""
    reply = consul(agent, "PUT", path, params, body)
    assert (reply.status, reply.body) == (200, b""), f"{path}: {reply}"


def get(agent: AgentProcess, path: str, **params: str) -> Any:
    """Return the JSON at a path; fail unless the answer is 200."""
    reply = consul(agent, "GET", path, params)
    assert reply.status == 200, f"{path}: {reply}"
    return reply.json()


def wait_catalog(what: str, agent: AgentProcess, path: str, is_so: Any, timeout_s: float = SEEN_TIMEOUT_S) -> float:
    """Read until a condition holds for the answer; return the seconds that it took."""
    return wait_until(f"{agent.name}: {what}", lambda: is_so(get(agent, path)), timeout_s)


@contextmanager
def running_consul_cluster(directory: Path, count: int, *options: str) -> Iterator[Cluster]:
    """Run a cluster of so many agents with Consul listeners, for as long as the block lasts."""
    cluster = Cluster(directory, ("--profile", "local", *CONSUL, *options))
    try:
        cluster.start(count)
        yield cluster
    finally:
        cluster.take_down()


def has_all_checks(entries: list[dict[str, Any]]) -> bool:
    """Return whether a health response lists an instance, and no placeholder for a check that is still on its way."""
    return bool(entries) and not any(is_pending_id(check["CheckID"]) for entry in entries for check in entry["Checks"])
