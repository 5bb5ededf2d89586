"""Real agents from `shoal init --tls` and its join tokens. tests/deploy has the same on separate hosts."""

import json
import ssl
import sys
import tomllib
from urllib.request import urlopen

import pytest
from click.testing import CliRunner

from shoal import Config
from shoal.blocking import Cluster
from shoal.cli.root import shoal
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.port_block import free_address
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def start(tmp_path):
    """Start an agent on free ports, because those from `shoal init` may be in use."""
    agents = []

    def start(name, *flags, **fields):
        agent = AgentProcess(
            name, tmp_path, ("--consul-http", free_address(), "--dns", free_address(), *flags), **fields
        )
        agents.append(agent)
        agent.start()
        return agent

    yield start
    for agent in agents:
        agent.kill()


@pytest.fixture
def etc(tmp_path):
    assert CliRunner().invoke(shoal, ["init", "--tls", str(tmp_path / "etc")]).exit_code == 0
    return tmp_path / "etc"


def _run(agent, *words):
    return CliRunner().invoke(shoal, [*words, "--data-dir", str(agent.data_dir)], catch_exceptions=False)


def _token(agent):
    return _run(agent, "join-token", "create").stdout.strip()


def _verifies(agent, ca_file):
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    try:
        with urlopen(f"https://{agent.http_bind}/livez", context=context, timeout=15) as response:
            return response.status == 200
    except OSError:
        return False


def test_init_writes_a_ca_and_turns_on_the_local_listeners(etc):
    settings = tomllib.loads((etc / "shoal.toml").read_text())
    assert settings["http_tls_ca"] == str(etc / "ca.pem")
    assert (settings["dns"], settings["consul_http"]) == ("127.0.0.1:8600", "127.0.0.1:8500")
    assert settings["loopback_plaintext"] is settings["loopback_reads"] is True
    assert [(etc / name).stat().st_mode & 0o777 for name in ("ca.pem", "ca.key")] == [0o644, 0o600]


@pytest.mark.parametrize("server", ["h11", "hypercorn"])
def test_a_token_is_all_that_a_host_needs(start, etc, server):
    n1 = start("n1", "--config", str(etc / "shoal.toml"))
    n2 = start("n2", "--join-token", _token(n1), "--http-server", server)
    wait_until("n2 has a certificate", lambda: _verifies(n2, etc / "ca.pem"))
    n3 = start("n3", "--join-token", _token(n2))
    wait_until("n3 has a certificate", lambda: _verifies(n3, etc / "ca.pem"))

    assert _verifies(n1, etc / "ca.pem")
    assert _run(n3, "keys", "ca").stdout == (etc / "ca.pem").read_text()
    with urlopen(f"http://{n2.http_bind}/v1/agent/health") as response:
        assert response.status == 200
    assert json.loads(_run(n3, "status", "--json").stdout)["security"]["tls"]
    assert "n1" in _run(n2, "members", "--http", f"https://{n2.http_bind}").stdout
    assert _run(n2, "reload").exit_code == 0
    assert _verifies(n2, etc / "ca.pem")
    secret = (etc / "ca.key").read_text().splitlines()[1].encode()
    assert not [file for file in n2.data_dir.iterdir() if file.is_file() and secret in file.read_bytes()]

    operator = ("--operator-key", str(etc / "operator.key"))
    assert "ca.key" not in _run(n2, "peers", "delete", n3.id, "--keep-key", *operator).stderr
    assert "n1 has ca.key" in _run(n2, "peers", "delete", n1.id, "--keep-key", *operator).stderr


def test_local_commands_work_over_tls_before_and_after_the_first_certificate(start, etc, tmp_path):
    key = (etc / "ca.key").rename(tmp_path / "kept.key")
    n1 = start("n1", "--config", str(etc / "shoal.toml"), "--no-loopback-plaintext")
    assert not _verifies(n1, etc / "ca.pem")
    assert "n1" in _run(n1, "members").stdout
    with pytest.raises(OSError):
        urlopen(f"http://{n1.http_bind}/v1/agent/health")

    (tmp_path / "n2-data").mkdir(mode=0o700)
    key.rename(tmp_path / "n2-data" / "ca.key")
    start("n2", "--join-token", _token(n1))
    wait_until("n1 has a certificate", lambda: _verifies(n1, etc / "ca.pem"))
    assert "n2" in _run(n1, "members").stdout


@pytest.mark.parametrize("name", ["ca.key", "missing.pem", "shoal.toml"])
def test_a_bad_ca_file_is_named(etc, tmp_path, name):
    words = ["config", "check", "--http-tls-ca", str(etc / name), "--data-dir", str(tmp_path / "data")]
    result = CliRunner().invoke(shoal, words)
    assert result.exit_code != 0
    assert name in result.stderr


def test_a_second_node_on_a_host_that_has_the_inherited_ports(start, etc, tmp_path):
    n1 = start("n1", "--config", str(etc / "shoal.toml"))
    own = {"bind": "127.0.0.1:0", "http": "127.0.0.1:0", "data_dir": tmp_path / "embedded"}
    with Cluster(Config.lan(name="embedded", join_token=_token(n1), **own), serve_http=True) as cluster:
        assert urlopen(f"{cluster.http_url}/livez").status == 200

    agent = AgentProcess("n2", tmp_path, ("--join-token", _token(n1)))
    agent.spawn()
    assert agent.wait_end() == 1
    assert "--consul-http off" in agent.last_words()


def test_client_certificates_without_tls_are_rejected_after_the_join(start, etc, tmp_path):
    n1 = start("n1")
    agent = AgentProcess("n2", tmp_path, ("--join-token", _token(n1), "--http-tls-client-ca", str(etc / "ca.pem")))
    agent.spawn()
    assert agent.wait_end() == 1
    assert "client certificates require TLS" in agent.last_words()


def test_reload_says_that_a_new_ca_needs_a_restart(start, etc, tmp_path):
    n1 = start("n1", "--config", str(etc / "shoal.toml"))
    CliRunner().invoke(shoal, ["init", "--tls", str(tmp_path / "new")])
    (tmp_path / "new" / "ca.pem").replace(etc / "ca.pem")
    assert "http_tls_ca" in _run(n1, "reload").output


def _findings(agent):
    return {one["kind"]: one for one in json.loads(_run(agent, "status", "--json").stdout)["findings"]}


def test_status_reports_a_host_with_another_ca(start, etc, tmp_path):
    n1 = start("n1", "--config", str(etc / "shoal.toml"))
    n2 = start("n2", "--join-token", _token(n1))
    CliRunner().invoke(shoal, ["init", "--tls", str(tmp_path / "new")])
    n3 = start("n3", "--join-token", _token(n1), "--http-tls-ca", str(tmp_path / "new" / "ca.pem"))
    wait_until("n3 has a certificate", lambda: _verifies(n3, tmp_path / "new" / "ca.pem"))
    assert not _verifies(n3, etc / "ca.pem")
    wait_until("n2 sees the difference", lambda: "cas-differ" in _findings(n2))
    wait_until("only n3 differs", lambda: _findings(n2)["cas-differ"]["members"] == ["n3"])
    assert _run(n2, "status").exit_code == 1


def test_the_only_signer_leaves_and_a_reload_makes_another(start, etc, tmp_path):
    n1 = start("n1", "--config", str(etc / "shoal.toml"))
    n2 = start("n2", "--join-token", _token(n1))
    wait_until("n2 has a certificate", lambda: _verifies(n2, etc / "ca.pem"))
    assert "CA's key" not in n2.log_path.read_text()
    assert "ca.key" in _run(n1, "backup", str(tmp_path / "backup")).stdout
    assert "no live member has ca.key" in _run(n1, "leave").stderr
    wait_until("n2 misses the signer", lambda: "no-signer" in _findings(n2))
    key = n2.data_dir / "ca.key"
    assert str(key) in _findings(n2)["no-signer"]["advice"]

    n3 = start("n3", "--join-token", _token(n2))
    key.touch(0o600)
    assert "cannot sign" in _run(n2, "reload").stdout
    (etc / "ca.key").replace(key)
    assert "now signs" in _run(n2, "reload").stdout
    wait_until("n3 has a certificate", lambda: _verifies(n3, etc / "ca.pem"))
    wait_until("the finding is gone", lambda: "no-signer" not in _findings(n3), 60)

    key.unlink()
    assert "no longer signs" in _run(n2, "reload").stdout
    wait_until("n3 misses the signer", lambda: "no-signer" in _findings(n3))


@pytest.mark.skipif(sys.platform != "linux", reason="needs several loopback addresses")
def test_http_on_a_second_address_verifies(start, etc):
    first, second = (free_address().replace("127.0.0.1", host) for host in ("127.0.0.2", "127.0.0.3"))
    n1 = start("n1", "--config", str(etc / "shoal.toml"), http_bind=first)
    n2 = start("n2", "--join-token", _token(n1), http_bind=second)
    wait_until("both verify", lambda: all(_verifies(one, etc / "ca.pem") for one in (n1, n2)), 60)
