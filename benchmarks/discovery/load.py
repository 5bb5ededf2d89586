"""How long an agent takes to load a large catalog, after a restart and as a newcomer."""

import json
import signal
import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from shoal.benchmarks.discovery.agents import (
    SERVICE_NAME_COUNT,
    Agent,
    Api,
    ShoalAgents,
    define_instance,
    service_name,
    total_cpu_s,
)
from shoal.benchmarks.discovery.changes import VISIBLE_MAX_S, Samples, wait_for_count
from shoal.benchmarks.process_cost import read_cpu_s
from shoal.simulations.processes.agent_process import AgentProcess, ExpectationFailed

POLL_S = 0.05
QUIET_CPU_SHARE = 0.1
"""A cluster is quiet once all its agents together use less than this share of a core for a second."""
ALL_CHECKS = "/v1/health/state/passing"
PROBED = f"/v1/health/checks/{service_name(0)}"
"""A twentieth of the catalog, from every agent."""


@dataclass(frozen=True, slots=True)
class Catalog:
    """The size of a catalog. Each instance and each check is one entry."""

    agent_count: int
    instance_count: int
    """Per agent."""
    checks_per_instance: int = 1
    service_count: int = SERVICE_NAME_COUNT

    @property
    def check_count(self) -> int:
        """The checks of the whole cluster."""
        return self.agent_count * self.instance_count * self.checks_per_instance


def fill(shoal: ShoalAgents, catalog: Catalog, first_options: Sequence[str] = ()) -> list[Agent]:
    """Start a cluster whose agents define their instances in a file, and wait until it has converged.

    Args:
        first_options: Further options for the first agent.
    """
    definitions = shoal.cluster.directory / "conf.d"
    write_definitions(definitions, catalog)
    for number in range(catalog.agent_count):
        shoal.make("--config-dir", str(definitions), *(() if number else first_options))
    agents = shoal.start()
    wait_until_quiet(agents)
    for agent in agents:
        with closing(Api(agent.port, agent.enter)) as api:
            wait_for_count(api, ALL_CHECKS, catalog.check_count)
    return agents


def write_definitions(directory: Path, catalog: Catalog) -> None:
    """Create a directory with the definitions of one agent's instances."""
    directory.mkdir()
    instances = [
        define_instance(number, catalog.checks_per_instance, service_name(number, catalog.service_count))
        for number in range(catalog.instance_count)
    ]
    for start in range(0, len(instances), 500):  # a definition file is limited in size
        (directory / f"{start}.json").write_text(json.dumps({"services": instances[start : start + 500]}))


def wait_until_quiet(agents: Sequence[Agent]) -> None:
    """Wait until a cluster has no work left."""
    deadline = time.monotonic() + VISIBLE_MAX_S
    while time.monotonic() < deadline:
        before_s = total_cpu_s(agents)
        time.sleep(1)
        if total_cpu_s(agents) - before_s < QUIET_CPU_SHARE:
            return
    raise ExpectationFailed(f"the cluster is still busy after {VISIBLE_MAX_S:g} s")


def measure_restart(shoal: ShoalAgents, catalog: Catalog) -> Samples:
    """Restart the last agent of a converged cluster, as a service manager does."""
    process = shoal.cluster.agents[-1]
    earlier = shoal.cluster.accusations()
    process.send_signal(signal.SIGTERM)
    process.wait_end()
    time_s, _, wrong_count = _load(shoal, process, catalog)
    # The restarted agent begins a new log, so the total can fall.
    new_suspicions = sum(entry not in earlier for entry in shoal.cluster.accusations())
    return {"restart": [time_s], "restart wrong": [wrong_count], "restart suspicions": [new_suspicions]}


def measure_newcomer(shoal: ShoalAgents, catalog: Catalog) -> Samples:
    """Add an agent without services to a converged cluster."""
    time_s, cpu_s, wrong_count = _load(shoal, shoal.make(), catalog, join=[shoal.cluster.seed.gossip])
    return {"newcomer": [time_s], "newcomer cpu": [cpu_s], "newcomer wrong": [wrong_count]}


def _load(
    shoal: ShoalAgents, process: AgentProcess, catalog: Catalog, join: Sequence[str] = ()
) -> tuple[float, float, int]:
    """Start an agent, and poll it and the first agent until it serves the whole catalog.

    Returns:
        The time until then; its CPU time until the cluster is quiet again, so that no deferred work is left out; and
        the number of responses that lacked an instance. The CPU time includes one read of all checks.
    """
    with closing(Api(shoal.describe(shoal.cluster.seed).port)) as observer:
        expected = observer.count_passing(PROBED)
        process.spawn(join=join)
        with closing(Api(shoal.describe(process).port)) as api:
            wrong_count = 0
            while True:
                count = api.count_passing(PROBED)
                time_s = time.monotonic() - process.started_at
                wrong_count += count not in (None, expected)
                wrong_count += observer.count_passing(PROBED) != expected
                if count == expected:
                    break
                if time_s > VISIBLE_MAX_S or process.ended:
                    raise ExpectationFailed(f"{process.name} did not load the catalog: {process.last_words()}")
                time.sleep(POLL_S)
            wrong_count += api.count_passing(ALL_CHECKS) != catalog.check_count
    process.wait_listening()
    wait_until_quiet([shoal.describe(one) for one in shoal.cluster.agents])
    return time_s, read_cpu_s(process.pid), wrong_count
