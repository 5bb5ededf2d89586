"""A caller whose requests start on a schedule, however long the earlier ones take. It prints what failed, as JSON.

`balancing` runs this file as a script, with this tree or the previous release as `shoal`. So it uses only the public
API that both have.
"""

import json
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from random import Random
from typing import TypedDict

import httpx

import shoal
from shoal.blocking import Cluster
from shoal.httpx import Transport

THREADS_MAX = 200
"""More than the requests that can be in flight, so that none waits for a thread or a connection."""
SEED = 1


class Plan(TypedDict):
    """The script's argument."""

    ports: list[int]
    is_random: bool
    """Whether to choose a server at random for each request, without Shoal."""
    schedule: list[tuple[float, str]]
    """When each request starts, in seconds, and its path."""
    timeout_s: float
    data_dir: str


def count_failures(plan: Plan) -> Counter[str]:
    """Send the requests, and return the number of failures for each path."""
    limits = httpx.Limits(max_connections=THREADS_MAX)
    with ExitStack() as stack:
        transport: httpx.BaseTransport
        if plan["is_random"]:
            origins = [f"http://127.0.0.1:{port}" for port in plan["ports"]]
            transport = httpx.HTTPTransport(limits=limits)
        else:
            origins = ["http://web.service.consul"]
            config = shoal.Config.local(name="caller", bind="127.0.0.1:0", data_dir=Path(plan["data_dir"]))
            cluster = stack.enter_context(Cluster(config))
            for port in plan["ports"]:
                cluster.register("web", port, id=f"web-{port}")
            transport = Transport(cluster, limits=limits)
        http = stack.enter_context(httpx.Client(transport=transport, timeout=plan["timeout_s"]))
        threads = stack.enter_context(ThreadPoolExecutor(THREADS_MAX))
        rng = Random(SEED)
        outcomes = []
        began_at = time.monotonic()
        for start_s, path in plan["schedule"]:
            time.sleep(max(0.0, began_at + start_s - time.monotonic()))
            outcomes.append((path, threads.submit(_succeeds, http, rng.choice(origins) + path)))
        return Counter(path for path, outcome in outcomes if not outcome.result())


def _succeeds(http: httpx.Client, url: str) -> bool:
    try:
        return http.get(url).is_success
    except httpx.TransportError:
        return False


if __name__ == "__main__":
    print(json.dumps(count_failures(json.loads(Path(sys.argv[1]).read_text()))))
