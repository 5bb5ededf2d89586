"""Prometheus and VictoriaMetrics discover registered services through the Consul API, and drop removed ones."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.scrapers import running_scraper
from tests.support.consul_cluster import consul_port, print_figure, put, running_consul_cluster
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

SEEN_TIMEOUT_S = 20.0
"""How long a change takes at most until it is a target: VictoriaMetrics polls each second, Prometheus groups 5 s of
changes."""
CONFIG = """
global:
  scrape_interval: 1s
scrape_configs:
  - job_name: shoal
    consul_sd_configs:
      - server: "127.0.0.1:{port}"{more}
    relabel_configs:
      - source_labels: [__meta_consul_service]
        regex: consul
        action: drop
      - source_labels: [__meta_consul_service]
        target_label: service
      - source_labels: [__meta_consul_service_id]
        target_label: service_id
      - source_labels: [__meta_consul_node]
        target_label: node
      - source_labels: [__meta_consul_tags]
        target_label: tags
      - source_labels: [__meta_consul_dc]
        target_label: dc
      - source_labels: [__meta_consul_health]
        target_label: health
      - source_labels: [__meta_consul_service_metadata_team]
        target_label: team
"""
OFTEN = """
        refresh_interval: 1s"""
"""The pause between two blocking queries of Prometheus; VictoriaMetrics has a flag for it."""
LABELS = ("service", "service_id", "node", "tags", "dc", "team")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run three nodes."""
    with running_consul_cluster(tmp_path_factory.mktemp("discovery"), 3) as trio:
        yield trio


def follow(cluster: Cluster, targets: Callable[[], list[dict[str, Any]]]) -> None:
    """Register on two nodes, change and remove; check that the scraper follows each time."""

    def shown() -> dict[str, tuple[str, ...]]:
        return {row["labels"]["service_id"]: tuple(row["labels"].get(key, "") for key in LABELS) for row in targets()}

    def up() -> set[str]:
        return {row["labels"]["service_id"] for row in targets() if row["health"] == "up"}

    def wait_shown(what: str, wanted: dict[str, tuple[str, ...]]) -> None:
        took = wait_until(f"{what}: {wanted}, not {shown()}", lambda: shown() == wanted, SEEN_TIMEOUT_S)
        print_figure(f"{what}: shown after {took:.1f} s")

    first, second = cluster.agent("n1"), cluster.agent("n2")
    one, two = define(first, "metrics-1", ["v1", "blue"]), define(second, "metrics-2", ["v2"])
    wait_shown("two services", {"metrics-1": one, "metrics-2": two})
    wait_until("both are scraped", lambda: up() == {"metrics-1", "metrics-2"}, SEEN_TIMEOUT_S)
    put(second, "agent/service/deregister/metrics-2")
    wait_shown("one removed", {"metrics-1": one})
    put(first, "agent/service/deregister/metrics-1")
    wait_shown("the other removed", {})


def define(agent: AgentProcess, id: str, tags: list[str]) -> tuple[str, ...]:
    """Register an agent's own metrics as a service; return the labels that they must get."""
    host, port = agent.url.removeprefix("http://").split(":")
    service = {"Name": "metrics", "ID": id, "Tags": tags, "Address": host, "Port": int(port), "Meta": {"team": "ops"}}
    put(agent, "agent/service/register", service)
    return ("metrics", id, agent.name, f",{','.join(tags)},", "dc1", "ops")


def test_prometheus_follows_service_changes(cluster: Cluster, tmp_path: Path) -> None:
    program = find_program("prometheus-2.24")
    (tmp_path / "config.yml").write_text(CONFIG.format(port=consul_port(cluster.agent("n3")), more=OFTEN))
    checked = run(program, "--version", check=True, timeout_s=10)
    print_figure((checked.stdout or checked.stderr).splitlines()[0])
    port = free_port()
    command = [
        program,
        "--config.file=config.yml",
        "--storage.tsdb.path=data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with running_scraper(command, tmp_path, port) as targets:
        follow(cluster, targets)


def test_victoria_metrics_follows_service_changes(cluster: Cluster, tmp_path: Path) -> None:
    program = find_program("victoria-metrics")
    (tmp_path / "config.yml").write_text(CONFIG.format(port=consul_port(cluster.agent("n3")), more=""))
    port = free_port()
    command = [
        program, "-promscrape.config=config.yml", "-storageDataPath=data", f"-httpListenAddr=127.0.0.1:{port}",
        "-promscrape.consulSDCheckInterval=1s", "-promscrape.consul.waitTime=1s", "-search.disableCache",
    ]  # fmt: skip
    with running_scraper(command, tmp_path, port) as targets:
        follow(cluster, targets)
