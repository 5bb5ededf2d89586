"""`shoal config monitoring` never sends Prometheus's token in cleartext to a member of a cluster with a CA."""

from pathlib import Path

import yaml

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import FakeAgent, listing, member
from tests.shoal.cli.scrape_targets import describe_cluster, target


def test_agent_without_tls_is_no_source(run: Run, agent: FakeAgent, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    describe_cluster(agent, [target(1), target(2, scheme="https")], acl=True)
    members = member(f"{1:026}", "n1"), member(f"{2:026}", "n2", is_signer=True)
    agent.answer("GET /v1/cluster/members", listing(*members))
    assert "cannot discover n1" in run("config", "monitoring").stderr
    (job,) = yaml.safe_load((tmp_path / "monitoring/prometheus.yml").read_text())["scrape_configs"]
    assert [source["url"] for source in job["http_sd_configs"]] == ["https://10.0.0.2:4646/v1/cluster/targets"]

    agent.answer("GET /v1/cluster/targets", [target(1)])
    assert "--http-tls-ca" in run("config", "monitoring").stderr


def test_dial_only_member_is_not_missed(run: Run, agent: FakeAgent, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    describe_cluster(agent, [target(1)], acl=True)
    members = member(f"{1:026}", "n1"), member(f"{2:026}", "n2", is_dial_only=True), member(f"{3:026}", "n3")
    agent.answer("GET /v1/cluster/members", listing(*members))
    assert "cannot discover n3:" in run("config", "monitoring").stderr
