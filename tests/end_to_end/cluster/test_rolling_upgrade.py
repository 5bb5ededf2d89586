"""A cluster is upgraded to the next protocol version and taken back, one agent after the other, while it works."""

import json
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from shoal.benchmarks.release import commit_of, previous_release
from shoal.client.http import Client
from shoal.simulations.processes.agent_process import COMMAND, AgentProcess
from shoal.simulations.processes.child import child_environ, start_child
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_address
from tests.support.environment import export, install
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

LATER = (sys.executable, str(Path(__file__).with_name("later_agent.py")))
STRANGER = "01M7YK369WX3QVW8RXX885F0H2"

Command = tuple[str, ...]


@pytest.fixture(scope="module")
def released(tmp_path_factory: pytest.TempPathFactory) -> Command:
    """Install the wheel of the previous release; return its `shoal`."""
    folder = tmp_path_factory.mktemp("released")
    install(export(commit_of(previous_release()), folder), folder)
    return (str(folder / "environment" / "bin" / "shoal"),)


@contextmanager
def monitors(program: Command, agents: list[AgentProcess], directory: Path) -> Iterator[list[Path]]:
    """Follow the cluster at some agents with `shoal monitor`; yield the files that the events go to."""
    files = [directory / f"{agent.name}.events" for agent in agents]
    children: list[subprocess.Popen[bytes]] = []
    try:
        for agent, file in zip(agents, files, strict=True):
            with file.open("wb") as events, file.with_suffix(".err").open("wb") as errors:
                command = [*program, "monitor", "--json", "--http", agent.url]
                children.append(start_child(command, events, errors, child_environ()))
        yield files
    finally:
        for child in children:
            child.kill()
            child.wait()


def replace_all(cluster: Cluster, command: Command) -> None:
    """Have each agent leave and start again with another program, while the others go on."""
    for agent in cluster.agents:
        agent.send_signal(signal.SIGINT)
        assert agent.wait_end() == 0, agent.last_words()
        agent.command = command
        agent.start()
        cluster.wait_all_alive()


def state(agent: AgentProcess, consul: str) -> dict[str, object]:
    """Return what an upgrade has to keep, as one agent has it."""
    catalog = Client(f"http://{consul}")
    nodes = catalog.get("/v1/catalog/service/web")
    return {
        "services": sorted((node["Node"], node["ServiceID"], node["ServicePort"]) for node in nodes),
        "checks": sorted((one["Node"], one["Status"]) for one in catalog.get("/v1/health/checks/web")),
        "tags": {name: row["tags"] for name, row in agent.rows().items()},
        "ids": {name: row["id"] for name, row in agent.rows().items()},
        "revocations": [one["id"] for one in agent.get("/v1/cluster/revocations")["revocations"]],
        "keys": [(one["id"], one["state"]) for one in agent.get("/v1/cluster/keys")["keys"]],
        "tokens": sorted(one["id"] for one in agent.get("/v1/cluster/tokens")["tokens"]),
    }


def publish_all(cluster: Cluster, consul: str) -> None:
    """Have the cluster hold something of each kind."""
    service = {"ID": "web1", "Name": "web", "Port": 80, "Check": {"TTL": "1h"}}
    catalog = Client(f"http://{consul}")
    assert catalog.exchange("PUT", "/v1/agent/service/register", {}, service).status == 200
    assert catalog.exchange("PUT", "/v1/agent/check/pass/service:web1").status == 200
    assert cluster.seed.ask("PUT", "/v1/cluster/tags", body={"set": {"rack": "a1"}}).status == 200
    assert cluster.seed.shoal("token", "create", "--name", "monitoring", "--scope", "node:read").returncode == 0
    assert cluster.seed.shoal("peers", "revoke", STRANGER).returncode == 0
    assert cluster.seed.ask("POST", "/v1/cluster/keys/rotate").status == 200


@pytest.mark.long
def test_ten_agents_of_the_released_wheel_are_upgraded_and_rolled_back(released: Command, tmp_path: Path) -> None:
    """The previous release works beside the next version."""
    events = upgrade_and_roll_back(released, tmp_path, agents=10, monitored=2)
    assert events.count("member-leave") > 10
    assert "member-failed" not in events


def test_three_agents_are_upgraded_and_rolled_back(tmp_path: Path) -> None:
    """This checkout works beside the next version."""
    upgrade_and_roll_back(COMMAND, tmp_path, agents=3, monitored=0)


def upgrade_and_roll_back(first: Command, tmp_path: Path, *, agents: int, monitored: int) -> list[str]:
    """Replace the agents one by one, forward and back; check that none is declared failed and nothing is lost.

    Returns the events that `shoal monitor` printed at the first `monitored` agents.
    """
    cluster = Cluster(tmp_path, ("--profile", "lan", "--rejoin-after-leave"))
    consul = free_address()
    try:
        for number in range(1, agents + 1):
            cluster.make(f"n{number}", *(["--consul-http", consul] if number == 1 else [])).command = first
        cluster.start_made()
        publish_all(cluster, consul)
        held = state(cluster.seed, consul)
        with monitors(first, cluster.agents[:monitored], tmp_path) as files:
            replace_all(cluster, LATER)
            wait_until("all use the next version", lambda: common_version(cluster.seed) == "2")
            assert state(cluster.seed, consul) == held
            replace_all(cluster, first)
            wait_until("all use the first version", lambda: common_version(cluster.seed) == "1")
            assert state(cluster.seed, consul) == held
            events = [json.loads(line)["event"] for file in files for line in file.read_text().splitlines()]
        assert all(agent.history("member-leave") for agent in cluster.agents)
        assert not [one for agent in cluster.agents for one in agent.history("member-failed")]
        return events
    finally:
        cluster.take_down()


def common_version(agent: AgentProcess) -> str:
    """Return the protocol version that all live members use, as an agent has it."""
    shown = json.loads(agent.shoal("info", "--json").stdout)
    return str(shown["stats"]["protocol"]["common"])
