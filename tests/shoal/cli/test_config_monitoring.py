"""`shoal config monitoring`: the job fits the cluster, and the user's files are safe."""

import json
import os
import shlex
import ssl
from pathlib import Path

import pytest
import yaml

from tests.shoal.cli.conftest import Run
from tests.shoal.cli.fake_agent import ID_1, FakeAgent, serve
from tests.shoal.cli.scrape_targets import describe_cluster, target
from tests.support import ROOT
from tests.support.certificate import make_certificate

SHIPPED = ("alerts.yml", "alertmanager.yml", "grafana.json")
CA = "-----BEGIN CERTIFICATE-----\nY2E=\n-----END CERTIFICATE-----\n"
KEY = "-----BEGIN PRIVATE KEY-----\na2V5\n-----END PRIVATE KEY-----\n"
AUTHORIZATION = {"type": "Bearer", "credentials_file": "shoal.token"}


@pytest.fixture(autouse=True)
def directory(agent: FakeAgent, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the default directory, which does not exist yet."""
    monkeypatch.chdir(tmp_path)
    describe_cluster(agent, [target(1), target(2)])
    return tmp_path / "monitoring"


def generate(run: Run, *options: str) -> dict:
    result = run("config", "monitoring", "--json", *options)
    assert result.exit_code == 0, result.stderr
    return json.loads(result.stdout)


def read_job(directory: Path) -> dict:
    (job,) = yaml.safe_load((directory / "prometheus.yml").read_text())["scrape_configs"]
    return job


def source_hosts(directory: Path) -> list[int]:
    return [int(one["url"].split(":")[1].rpartition(".")[2]) for one in read_job(directory)["http_sd_configs"]]


def snapshot(directory: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.is_file()}


def mentions(sentences: list[str], text: str) -> bool:
    return any(text in sentence for sentence in sentences)


def test_open_cluster_gets_a_job_without_credentials(run: Run, directory: Path) -> None:
    report = generate(run)
    assert report["files"] == dict.fromkeys(("prometheus.yml", *SHIPPED), "created")
    [warning] = report["warnings"]
    assert "depends on the addresses of n1, n2" in warning
    assert not mentions(report["steps"], "token")
    assert mentions(report["steps"], "receivers")
    assert yaml.safe_load((directory / "prometheus.yml").read_text())["rule_files"] == ["alerts.yml"]
    assert read_job(directory) == {
        "job_name": "shoal",
        "scrape_interval": "15s",
        "scheme": "http",
        "http_sd_configs": [
            {"url": "http://10.0.0.1:4646/v1/cluster/targets", "refresh_interval": "15s"},
            {"url": "http://10.0.0.2:4646/v1/cluster/targets", "refresh_interval": "15s"},
        ],
        "relabel_configs": [
            {"source_labels": ["__meta_shoal_node"], "target_label": "node"},
            {"target_label": "cluster", "replacement": ID_1},
        ],
    }
    for name in SHIPPED:
        assert (directory / name).read_bytes() == (ROOT / "shoal" / "monitoring" / name).read_bytes()


def test_secured_cluster_gets_credentials_everywhere_but_no_secret(run: Run, agent: FakeAgent, directory: Path) -> None:
    describe_cluster(agent, [target(1, scheme="https"), target(2, scheme="https")], acl=True, operator_key=True)
    agent.answer("GET /v1/cluster/keys", {"ca_certificate": CA})
    result = run("config", "monitoring", "--token", "very-secret")
    job = read_job(directory)
    assert job["scheme"] == "https"
    for client in (job, *job["http_sd_configs"]):
        assert client["authorization"] == AUTHORIZATION
        assert client["tls_config"] == {"ca_file": "shoal-ca.pem"}
    assert (directory / "shoal-ca.pem").read_text() == CA
    assert not (directory / "shoal.token").exists()
    assert "very-secret" not in result.output + str(snapshot(directory))
    assert {asked.method for asked in agent.asked} == {"GET"}
    assert "shoal token create --cluster" in result.stdout
    assert "cleartext" not in result.stderr


def source_urls(directory: Path) -> list[str]:
    return [one["url"].removesuffix("/v1/cluster/targets") for one in read_job(directory)["http_sd_configs"]]


def test_given_addresses_replace_those_of_hosts(run: Run, directory: Path) -> None:
    report = generate(run, "--discovery-address", "shoal-http.default.svc", "--discovery-address", "[::1]:1")
    assert report["warnings"] == []
    assert source_urls(directory) == ["http://shoal-http.default.svc:4646", "http://[::1]:1"]
    assert run("config", "monitoring", "--discovery-address", "http://x/").exit_code == 2


@pytest.mark.parametrize("status", [200, 403])
def test_seeds_name_replaces_the_addresses_if_an_agent_accepts_it(run: Run, agent: FakeAgent, directory, status):
    port = agent.url.rpartition(":")[2]
    describe_cluster(agent, [target(1) | {"targets": [f"10.0.0.1:{port}"]}])
    agent.answer("GET /v1/agent/servers", ["10.0.0.1:7946", "localhost:7946"])
    agent.answer("GET /livez", {}, status)
    warnings = generate(run)["warnings"]
    pinned = [] if status == 200 else [f"http://10.0.0.1:{port}"]
    assert source_urls(directory) == [f"http://localhost:{port}", *pinned]
    assert mentions(warnings, "no agent responded at localhost") == bool(pinned)


def test_seed_that_is_one_hosts_name_does_not_replace_the_addresses(run: Run, agent: FakeAgent, directory):
    port = agent.url.rpartition(":")[2]
    host = target(1) | {"targets": [f"10.0.0.1:{port}"]}
    host["labels"]["__meta_shoal_node"] = "localhost"
    describe_cluster(agent, [host])
    agent.answer("GET /v1/agent/servers", ["localhost:7946"])
    agent.answer("GET /livez", {})
    generate(run)
    assert source_urls(directory) == [f"http://10.0.0.1:{port}"]


@pytest.mark.parametrize(
    ("targets", "expected"),
    [
        ([target(number) for number in (9, 3, 5, 7)], [3, 5, 7]),
        ([target(1), target(2), target(3), target(4, "dc2")], [1, 4, 2]),
        ([target(1), target(2, "DC1"), target(3, "Dc1"), target(4, "dc2")], [1, 4, 2]),
        ([target(1, status="failed"), target(2), target(3, "dc2", "failed")], [2]),
        ([target(number, f"dc{number // 2}") for number in range(2, 20)], [2, 4, 6, 8, 10]),
    ],
    ids=["oldest", "two datacenters", "case", "failed", "many datacenters"],
)
def test_sources_are_few_live_and_spread(run: Run, agent: FakeAgent, directory: Path, targets, expected) -> None:
    describe_cluster(agent, targets)
    generate(run)
    assert source_hosts(directory) == expected


def test_odd_names_and_ipv6_addresses_keep_the_yaml_intact(run: Run, agent: FakeAgent, directory: Path) -> None:
    odd = target(1, "dc\u2028x: [") | {"targets": ["[fd00::1]:4646"]}
    odd["labels"]["__meta_shoal_node"] = "{a}\nb: \x1b[2J"
    describe_cluster(agent, [odd])
    assert "\x1b" not in run("config", "monitoring").output
    expected = {"url": "http://[fd00::1]:4646/v1/cluster/targets", "refresh_interval": "15s"}
    assert read_job(directory)["http_sd_configs"] == [expected]


def test_members_without_metrics_are_named(run: Run, agent: FakeAgent) -> None:
    describe_cluster(agent, [target(1)], *(f"app{number}" for number in range(10)))
    warning = run("config", "monitoring").stderr
    assert "app0, app1" in warning
    assert "app7 and 2 more" in warning
    assert "--offer-metrics" in warning


def test_token_in_cleartext_and_loopback_addresses_are_warnings(run: Run, agent: FakeAgent) -> None:
    describe_cluster(agent, [target(1, scheme="https"), target(2)], acl=True)
    assert mentions(generate(run)["warnings"], "cleartext to n2:")
    describe_cluster(agent, [target(1) | {"targets": ["127.0.0.1:4646"]}], acl=True)
    (warning,) = generate(run)["warnings"]
    assert "loopback" in warning


@pytest.mark.parametrize(
    ("count", "operator_key", "is_cluster_token", "needs_restart"),
    [(1, False, False, False), (1, True, True, False), (2, True, True, False), (2, False, True, True)],
)
def test_token_step_fits_the_cluster(run: Run, agent: FakeAgent, count, operator_key, is_cluster_token, needs_restart):
    describe_cluster(agent, [target(number + 1) for number in range(count)], acl=True, operator_key=operator_key)
    step = generate(run, "it's here", "--http", agent.url)["steps"][0]
    words = shlex.split(step.split("`")[1].strip("()"))
    assert words[words.index("--http") + 1] == agent.url
    assert words[-2:] == [">", "it's here/shoal.token"]
    assert ("--cluster" in words) == is_cluster_token
    assert ("--cluster-tokens" in step) == needs_restart


def test_token_step_remains_until_the_file_has_content(run: Run, agent: FakeAgent, directory: Path) -> None:
    describe_cluster(agent, [target(1)], acl=True)
    directory.mkdir()
    (directory / "shoal.token").touch()
    assert mentions(generate(run)["steps"], "token create")
    (directory / "shoal.token").write_text("secret")
    assert not mentions(generate(run)["steps"], "token create")
    assert (directory / "shoal.token").read_text() == "secret"


def test_unknown_ca_is_a_step_and_a_ca_file_is_copied_without_its_key(run: Run, agent: FakeAgent, directory) -> None:
    describe_cluster(agent, [target(1, scheme="https")])
    assert mentions(generate(run)["steps"], "--ca-file")
    assert read_job(directory)["tls_config"] == {"ca_file": "shoal-ca.pem"}
    Path("both.pem").write_text(KEY + CA + CA, newline="\r\n")
    assert not mentions(generate(run, "--ca-file", "both.pem")["steps"], "--ca-file")
    assert (directory / "shoal-ca.pem").read_bytes() == CA.encode()


@pytest.mark.slow
def test_system_ca_needs_no_file_and_a_client_key_is_not_copied(run: Run, directory: Path, monkeypatch) -> None:
    certificate, key = make_certificate(directory.parent)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificate, key)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    with serve(server) as agent:
        describe_cluster(agent, [target(1, scheme="https")])
        generate(run, "--http", agent.url)
        assert "tls_config" not in read_job(directory)
        report = generate(run, "--http", agent.url, "--client-cert", str(certificate), "--client-key", str(key))
    assert read_job(directory)["tls_config"] == {"cert_file": "shoal-client.pem", "key_file": "shoal-client.key"}
    assert mentions(report["steps"], "shoal-client.key")
    assert "PRIVATE KEY" not in str(snapshot(directory))


@pytest.mark.parametrize(
    ("names", "expected"),
    [
        ("DNS:other,DNS:shoal-http.prod", "shoal-http.prod"),
        ("DNS:*.prod", "shoal-http.prod"),
        ("DNS:shoal-http.prod,IP:10.0.0.2", None),
        ("DNS:other", None),
    ],
    ids=["shared", "wildcard", "each host has its own", "unrelated"],
)
def test_certificate_without_the_agents_addresses_is_verified_by_name(run: Run, directory: Path, names, expected):
    certificate, key = make_certificate(directory.parent, f"{names},IP:127.0.0.1")
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificate, key)
    with serve(server) as agent:
        describe_cluster(agent, [target(1, scheme="https"), target(2, scheme="https")])
        generate(run, "--http", agent.url, "--ca-file", str(certificate), "--discovery-address", "shoal-http.prod")
    job = read_job(directory)
    assert job["tls_config"].get("server_name") == expected
    assert job["tls_config"]["ca_file"] == "shoal-ca.pem"


def test_files_are_readable_whatever_the_umask(run: Run, directory: Path) -> None:
    previous = os.umask(0o077)
    try:
        generate(run)
    finally:
        os.umask(previous)
    assert directory.stat().st_mode & 0o777 == 0o755
    assert {path.stat().st_mode & 0o777 for path in directory.iterdir()} == {0o644}


def test_second_run_updates_untouched_files_and_keeps_edited_ones(run: Run, agent: FakeAgent, directory: Path) -> None:
    generate(run)
    (directory / "alertmanager.yml").write_text("mine")
    describe_cluster(agent, [target(3)])
    report = generate(run)
    assert list(report["files"].values()) == ["updated", "unchanged", "kept", "unchanged"]
    assert not mentions(report["steps"], "receivers")
    assert source_hosts(directory) == [3]
    assert (directory / "alertmanager.yml").read_text() == "mine"
    assert list(directory.glob("*.new")) == []


@pytest.mark.parametrize("history", ["edited", "foreign", "damaged record"])
def test_new_version_of_a_users_file_is_written_beside_it(run: Run, agent: FakeAgent, directory: Path, history) -> None:
    directory.mkdir()
    if history != "foreign":
        generate(run)
    if history == "damaged record":
        (directory / ".shoal-checksums").write_bytes(bytes(range(256)))
    (directory / "prometheus.yml").write_text("mine")
    for number in (3, 4):
        describe_cluster(agent, [target(number)])
        assert "prometheus.yml.new" in run("config", "monitoring").stdout.splitlines()[0]
        assert (directory / "prometheus.yml").read_text() == "mine"
        assert f"10.0.0.{number}" in (directory / "prometheus.yml.new").read_text()
    assert mentions(generate(run)["steps"], "prometheus.yml.new")


def test_link_is_not_replaced(run: Run, agent: FakeAgent, directory: Path) -> None:
    generate(run)
    (directory / "prometheus.yml").symlink_to((directory / "prometheus.yml").rename(directory.parent / "real.yml"))
    describe_cluster(agent, [target(3)])
    assert generate(run)["files"]["prometheus.yml"] == "conflict"
    assert (directory / "prometheus.yml").is_symlink()
    assert source_hosts(directory) == [1, 2]


@pytest.mark.parametrize(
    ("name", "make"),
    [
        ("grafana.json", Path.mkdir),
        ("grafana.json", os.mkfifo),
        ("grafana.json", lambda path: path.symlink_to("nowhere")),
        ("grafana.json.new", lambda path: path.write_text("half merged")),
    ],
    ids=["directory", "pipe", "dangling link", "edited draft"],
)
def test_obstacle_is_named_and_nothing_is_written(run: Run, directory: Path, name: str, make) -> None:
    directory.mkdir()
    make(directory / name)
    result = run("config", "monitoring")
    assert result.exit_code == 1
    assert name in result.stderr
    assert [path.name for path in directory.iterdir()] == [name]


@pytest.mark.parametrize("argument", ["file", "file/below"])
def test_unusable_directory_is_an_error(run: Run, argument: str) -> None:
    Path("file").touch()
    result = run("config", "monitoring", argument)
    assert result.exit_code == 1
    assert result.stderr.startswith(f"shoal: {argument}")


@pytest.mark.parametrize(
    ("status", "body", "advice"),
    [
        (409, {"code": "METRICS_NOT_OFFERED", "error": "run each agent with --offer-metrics"}, "--offer-metrics"),
        (503, {"code": "CATALOG_UNAVAILABLE", "error": "the list may be incomplete"}, "another agent"),
        (401, {"error": "no token"}, "requires a token"),
        (200, [target(1, status="failed")], "has failed"),
        (200, {"not": "a list"}, "response"),
    ],
)
def test_unusable_targets_are_an_error(run: Run, agent: FakeAgent, directory: Path, status, body, advice) -> None:
    agent.answer("GET /v1/cluster/targets", body, status)
    result = run("config", "monitoring")
    assert result.exit_code == 1
    assert advice in result.stderr
    assert not directory.exists()
