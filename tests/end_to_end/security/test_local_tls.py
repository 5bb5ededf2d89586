"""Commands on the agent's machine verify its certificate without TLS flags."""

import signal

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.client import Client
from shoal.simulations.processes.agent_process import AgentProcess
from tests.support.certificate import Authority
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def authority(tmp_path):
    return Authority.make(tmp_path / "ca")


@pytest.fixture
def agent(tmp_path, authority):
    certificate, key = authority.issue("n1", "DNS:n1.example")
    agent = AgentProcess(
        "n1", tmp_path, ("--profile", "local", "--acl", "--http-tls-cert", str(certificate), "--http-tls-key", str(key))
    )
    yield agent
    agent.kill()


def _run(agent, *words):
    return CliRunner().invoke(shoal, [*words, "--data-dir", str(agent.data_dir)], catch_exceptions=False)


def test_local_commands_follow_the_served_certificate(agent, authority, tmp_path):
    agent.start()
    assert "n1" in _run(agent, "members").stdout
    assert "n1" in _run(agent, "members", "--http", agent.url).stdout
    assert "does not match the host name" in _run(agent, "members", "--ca-file", str(authority.certificate)).stderr
    assert len((agent.data_dir / "http.url").read_text().split()) == 2, "older clients accept no more"
    client = Client.from_environ({"SHOAL_DATA_DIR": str(agent.data_dir)})

    other = Authority.make(tmp_path / "other")
    renewed, key = other.issue("n1", "DNS:n1.example")
    bundle = key.read_text() + renewed.read_text() + other.certificate.read_text()
    (authority.folder / "n1.pem").write_bytes(bundle.replace("\n", "\r\n").encode())
    assert "does not belong to the certificate" in _run(agent, "reload").stderr
    key.replace(authority.folder / "n1.key")
    assert _run(agent, "reload").exit_code == 0
    assert "n1" in _run(agent, "members").stdout
    assert client.identity()["peer_id"] == agent.id
    assert (agent.data_dir / "http.crt").read_text().split("\n", 2)[2] == renewed.read_text()

    authority.issue("n1", "DNS:n1.example", days=0)
    agent.send_signal(signal.SIGHUP)
    wait_until("the certificate is rejected", lambda: "has expired" in _run(agent, "members").stderr)
    agent.send_signal(signal.SIGTERM)
    agent.wait_end()
    assert not (agent.data_dir / "http.crt").exists()


def test_local_commands_ask_for_a_required_client_certificate(agent, authority):
    agent.start("--http-tls-client-ca", str(authority.certificate))
    for words in (("members",), ("event", "deploy", "payload")) * 10:
        assert "requires a client certificate: pass one with --client-cert" in _run(agent, *words).stderr
    certificate, key = authority.issue("client", "DNS:me")
    assert "n1" in _run(agent, "members", "--client-cert", str(certificate), "--client-key", str(key)).stdout
