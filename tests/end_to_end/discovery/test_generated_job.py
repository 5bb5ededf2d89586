"""A real Prometheus scrapes real agents with the files and the token command from `shoal config monitoring`."""

import json
import os
import sys

import pytest

from shoal.simulations.processes.agent_process import run_shoal
from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.scrapers import running_scraper
from tests.support import ROOT
from tests.support.polling import wait_until
from tests.support.programs import run

pytestmark = pytest.mark.end_to_end

SCRAPED_WITHIN_S = 60.0


@pytest.fixture
def cluster(tmp_path):
    """Run two datacenters with the settings of `shoal init --tls`, on loopback."""
    assert run_shoal("init", "--tls", str(tmp_path)).returncode == 0
    options = ("--config", str(tmp_path / "shoal.toml"), "--profile", "local", "--dns", "off", "--consul-http", "off")
    cluster = Cluster(tmp_path, options)
    try:
        cluster.make("n1").start()
        cluster.make("n2", "--datacenter", "dc2").start(join=[cluster.seed.gossip])
        yield cluster
    finally:
        cluster.take_down()


def test_prometheus_scrapes_a_secured_cluster_after_the_printed_steps(cluster, tmp_path, closed_address):
    prometheus, promtool = find_program("prometheus"), find_program("promtool")

    def ask(*words):
        """Run a command as on the first host, where it needs neither a token nor the CA."""
        done = run_shoal(*words, "--json", "--data-dir", str(cluster.seed.data_dir))
        assert done.returncode == 0, done.stderr
        return json.loads(done.stdout)

    wait_until("both offer their metrics", lambda: len(ask("services", "shoal")) == 2)
    written = ask("config", "monitoring", str(tmp_path / "written"))

    command = written["steps"][0].split("`")[1]
    script = f'shoal() {{ "{sys.executable}" -m shoal "$@"; }}; {command}'
    created = run("sh", "-c", script, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(ROOT)})
    assert created.returncode == 0, created.stderr
    assert (tmp_path / "written" / "shoal.token").stat().st_mode & 0o077 == 0

    config = (tmp_path / "written").rename(tmp_path / "moved") / "prometheus.yml"
    checked = run(promtool, "check", "config", config)
    assert checked.returncode == 0, checked.stdout + checked.stderr

    config.write_text(config.read_text().replace("15s", "1s").replace("127.0.0.1:9093", closed_address))
    port = free_port()
    command = [
        prometheus,
        f"--config.file={config}",
        "--storage.tsdb.path=data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]
    with running_scraper(command, tmp_path, port) as targets:
        wait_until("both are scraped", lambda: [one["health"] for one in targets()] == ["up"] * 2, SCRAPED_WITHIN_S)
        found = {(one["labels"]["node"], one["labels"]["cluster"], one["scrapeUrl"][:6]) for one in targets()}
    cluster_id = cluster.seed.logged("listening")[0]["cluster"]
    assert found == {("n1", cluster_id, "https:"), ("n2", cluster_id, "https:")}
