"""Registrations, status changes and reads in a running cluster of either product."""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass
from random import Random

from shoal.benchmarks.discovery.agents import Agent, Api, check_id, define_instance, service_name, total_cpu_s
from shoal.benchmarks.http_load import best_client
from shoal.simulations.processes.agent_process import ExpectationFailed, wait_until

CHANGES_PER_S = 10
VISIBLE_MAX_S = 600.0
POLL_MAX_S = 0.25
LAST_SERVICE = "last"
"""The name of each agent's last instance. It is cheap to poll, so the whole catalog is read only once it is there."""
READ_CONNECTIONS = 16
WATCH_HEAD_START_S = 0.25
"""Time for a blocking query to reach the agent, and Consul's server, before the change that it waits for."""

Samples = dict[str, list[float]]


@dataclass(frozen=True, slots=True)
class Sizes:
    """The scale of a run."""

    agent_count: int
    instance_count: int
    """Per agent."""
    rest_s: float
    """The pause before each measurement, in which the previous one's traffic ends."""
    change_count: int
    watch_count: int
    read_s: float


def measure_changes(agents: Sequence[Agent], sizes: Sizes) -> Samples:
    """Fill an empty cluster's catalog, change it and read it."""
    with ExitStack() as stack:
        apis = [stack.enter_context(closing(Api(agent.port))) for agent in agents]
        time.sleep(sizes.rest_s)
        samples = register_all(agents, apis, sizes.instance_count)
        time.sleep(sizes.rest_s)
        samples |= change_statuses(agents, apis, sizes)
        samples |= watch_changes(apis, sizes)
        return samples | _read(agents[-1], sizes.read_s)


def register_all(agents: Sequence[Agent], apis: Sequence[Api], count: int) -> Samples:
    """Register instances on every agent at once, one after another on each, until every agent lists them all."""

    def register(api: Api) -> None:
        for number in range(count):
            name = LAST_SERVICE if number == count - 1 else ""
            api.put("/v1/agent/service/register", define_instance(number, name=name))

    def wait_visible(api: Api) -> None:
        for path, expected in (
            (f"/v1/health/checks/{LAST_SERVICE}", len(apis)),
            ("/v1/health/state/passing", len(apis) * count),
        ):
            wait_for_count(api, path, expected)

    began, cpu_s = time.monotonic(), total_cpu_s(agents)
    with ThreadPoolExecutor(len(apis)) as pool:
        list(pool.map(register, apis))
        list(pool.map(wait_visible, apis))
    return {"register": [time.monotonic() - began], "register cpu": [total_cpu_s(agents) - cpu_s]}


def wait_for_count(api: Api, path: str, expected: int) -> None:
    """Poll until a response has a number of passing checks."""

    def has_all() -> bool:
        return api.count_passing(path) == expected

    wait_until(f"{path} has {expected} checks", has_all, VISIBLE_MAX_S, poll_max_s=POLL_MAX_S)


def change_statuses(agents: Sequence[Agent], apis: Sequence[Api], sizes: Sizes) -> Samples:
    """Turn checks of random agents to warning at a steady rate. The CPU time includes the agents' idle work."""
    rng = Random(1)
    checks = [(api, number) for api in apis for number in range(1, sizes.instance_count)]  # 0 is for `watch_changes`
    began, cpu_s = time.monotonic(), total_cpu_s(agents)
    for position, (api, number) in enumerate(rng.sample(checks, sizes.change_count), 1):
        api.put(f"/v1/agent/check/warn/{check_id(number)}")
        time.sleep(max(0.0, began + position / CHANGES_PER_S - time.monotonic()))
    used_s = total_cpu_s(agents) - cpu_s
    wait_for_count(apis[-1], "/v1/health/state/warning", sizes.change_count)
    return {"change cpu": [1e3 * used_s / sizes.change_count]}


def watch_changes(apis: Sequence[Api], sizes: Sizes) -> Samples:
    """Time status changes on one agent until a blocking query for the service returns on another.

    With Consul, neither is a server.
    """
    owner, observer = apis[-1], apis[-2]
    path = f"/v1/health/service/{service_name(0)}"
    times_ms = []

    def watch(index: int) -> tuple[float, bytes]:
        body = observer.request("GET", f"{path}?index={index}&wait=20s").body
        return time.monotonic(), body

    with ThreadPoolExecutor(1) as pool:
        for count in range(sizes.watch_count):
            is_failing = count % 2 == 0
            response = pool.submit(watch, observer.request("GET", path).index)
            time.sleep(WATCH_HEAD_START_S)
            began = time.monotonic()
            owner.put(f"/v1/agent/check/{'fail' if is_failing else 'pass'}/{check_id(0)}")
            ended, body = response.result()
            if (b'"critical"' in body) != is_failing:
                raise ExpectationFailed("a blocking query returned without the change")
            times_ms.append(1e3 * (ended - began))
    return {"watch": times_ms}


def _read(agent: Agent, duration_s: float) -> Samples:
    _, load = best_client()
    paths = {"read health": f"/v1/health/service/{service_name(0)}", "read services": "/v1/catalog/services"}
    return {key: [load(agent.port, path, READ_CONNECTIONS, duration_s).rate] for key, path in paths.items()}
