"""Prometheus finds all nodes through one, and raises the alerts that an operator gets.

Debian's Prometheus has no `consul_sd`, which test_consul_discovery.py has: here the targets are what it would ask for.
"""

import json
import re
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.scrapers import running_scraper
from tests.support import ROOT
from tests.support.consul_cluster import consul, running_consul_cluster
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

NODES = 3
SCRAPED_WITHIN_S = 30.0
LATE_TIMERS = "histogram_quantile(1, max_over_time(shoal_timer_lateness_seconds_bucket[5m])) > 0.1"
CONFIG = """
global:
  scrape_interval: 1s
  evaluation_interval: 1s
rule_files: ["{rules}"]
scrape_configs:
  - job_name: shoal
    static_configs:
      - targets: {targets}
"""


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Run three nodes that offer their metrics."""
    with running_consul_cluster(tmp_path / "cluster", NODES, "--offer-metrics") as cluster:
        yield cluster


def offered(cluster: Cluster) -> list[str]:
    """Ask one node for the instances of `shoal`, as Prometheus' consul_sd does."""
    found = consul(cluster.agent("n1"), "GET", "health/service/shoal").json()
    return [f"{one['Service']['Address']}:{one['Service']['Port']}" for one in found]


def test_prometheus_discovers_all_nodes_and_evaluates_alerts_and_dashboard_queries(
    cluster: Cluster, tmp_path: Path
) -> None:
    wait_until("one node knows all", lambda: len(offered(cluster)) == NODES, SCRAPED_WITHIN_S)
    config = CONFIG.format(targets=json.dumps(offered(cluster)), rules=ROOT / "examples" / "alerts.yml")
    (tmp_path / "config.yml").write_text(config)
    port = free_port()
    command = [
        find_program("prometheus"), "--config.file=config.yml", "--storage.tsdb.path=data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]  # fmt: skip

    def ask(path: str) -> Any:
        return request(port, "GET", f"/api/v1/{path}", timeout_s=5).json()["data"]

    def values(query: str) -> list[float]:
        return [float(one["value"][1]) for one in ask(f"query?query={quote(query)}")["result"]]

    with running_scraper(command, tmp_path, port) as targets:

        def are_up() -> bool:
            return [target["health"] for target in targets()] == ["up"] * NODES

        def alerts() -> set[str]:
            """Return the active alerts. On a busy machine, one late timer rightly keeps its alert pending."""
            names = {alert["labels"]["alertname"] for alert in ask("alerts")["alerts"]}
            return names - {"ShoalTimersLate"} if values(LATE_TIMERS) else names

        wait_until("all are scraped", are_up, SCRAPED_WITHIN_S)
        wait_until("all agree", lambda: values("shoal_members_agreeing") == [NODES] * NODES, SCRAPED_WITHIN_S)
        assert values("sum(shoal_datagrams_dropped_total) or vector(0)") == [0]
        assert values('sum(shoal_handshakes_total{result!="ok"}) or vector(0)') == [0]
        cluster.agent("n3").kill()
        wait_until("the killed node is an alert", lambda: alerts() == {"ShoalMemberFailed"}, SCRAPED_WITHIN_S)
        board = json.loads((ROOT / "examples" / "grafana.json").read_text())
        queries = {target["expr"] for panel in board["panels"] for target in panel.get("targets", ())}
        assert len(queries) > 20
        for query in sorted(re.sub(r"\$\w+", ".*", query) for query in queries):
            wait_until(f"the board shows {query}", partial(values, query), SCRAPED_WITHIN_S)
        assert {rule["health"] for group in ask("rules")["groups"] for rule in group["rules"]} == {"ok"}
