"""A real Prometheus discovers agents and services with the job in examples/prometheus.yml."""

import json
import ssl
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_port
from tests.clients.client_process import find_program
from tests.end_to_end.discovery.scrapers import running_scraper
from tests.support import ROOT
from tests.support.certificate import make_certificate
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

WITHIN_S = 60.0
MORE = """
  - job_name: web
    http_sd_configs:
      - url: {url}/v1/cluster/targets?service=web
        refresh_interval: 1s
    relabel_configs:
      - source_labels: [__meta_shoal_service_id]
        target_label: node
global:
  scrape_interval: 1s
"""


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path / "cluster", ("--profile", "local", "--offer-metrics"))
    yield cluster
    cluster.take_down()


def create_read_token(agent, certificate):
    body = json.dumps({"name": "prometheus", "scopes": ["node:read"]}).encode()
    headers = {"Authorization": f"Bearer {agent.token}", "Content-Type": "application/json"}
    opener = build_opener(ProxyHandler({}), HTTPSHandler(context=ssl.create_default_context(cafile=certificate)))
    with opener.open(Request(f"https://{agent.http_bind}/v1/cluster/tokens", body, headers), timeout=WITHIN_S) as reply:
        return json.load(reply)["token"]


def test_prometheus_follows_the_cluster(cluster, tmp_path):
    program, port = find_program("prometheus"), free_port()
    certificate, key = make_certificate(tmp_path)
    secure = cluster.make("n1", "--acl", "--http-tls-cert", str(certificate), "--http-tls-key", str(key))
    secure.start()
    plain, failing, late = map(cluster.make, ("n2", "n3", "n4"))
    for agent in (plain, failing):
        agent.start(join=[secure.gossip])
    web = {"name": "web", "port": int(failing.http_bind.rpartition(":")[2])}
    assert failing.ask("PUT", "/v1/cluster/registrations", body=web).status == 200
    (tmp_path / "shoal.token").write_text(create_read_token(secure, certificate))
    config = (ROOT / "examples" / "prometheus.yml").read_text()
    for example, actual in {
        "/etc/prometheus/shoal-ca.pem": certificate,
        "/etc/prometheus": tmp_path,
        "10.0.0.1:4646": secure.http_bind,
        "https://10.0.0.2:4646": f"http://{failing.http_bind}",
        "15s": "1s",
    }.items():
        assert example in config
        config = config.replace(example, str(actual))
    (tmp_path / "config.yml").write_text(config + MORE.format(url=plain.url))
    command = [
        program,
        "--config.file=config.yml",
        "--storage.tsdb.path=data",
        f"--web.listen-address=127.0.0.1:{port}",
    ]

    with running_scraper(command, tmp_path, port) as targets:

        def expect(**health):
            def seen():
                return sorted((target["labels"]["node"], target["health"]) for target in targets())

            wait_until(f"Prometheus shows {health}", lambda: seen() == sorted(health.items()), WITHIN_S)

        expect(n1="up", n2="up", n3="up", web="up")
        failing.kill()
        wait_until("n3 is failed", lambda: plain.sees("n3", "failed"), WITHIN_S)
        late.start(join=[secure.gossip])
        expect(n1="up", n2="up", n3="down", n4="up", web="down")
        late.kill()
        late.start(join=[secure.gossip])

        def is_complete():
            response = late.ask("GET", "/v1/cluster/targets")
            return response.status == 200 and len(json.loads(response.body)) == 4

        wait_until("a restarted agent lists the failed member", is_complete, WITHIN_S)
        assert late.shoal("leave").returncode == 0
        expect(n1="up", n2="up", n3="down", web="down")
        late.wait_end()
        late.start()
        assert late.ask("GET", "/v1/cluster/targets").status == 503
