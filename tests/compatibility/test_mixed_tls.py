"""Released agents in a cluster that has a CA. Those that predate automatic TLS serve no cleartext to other hosts."""

import ssl
import subprocess
from contextlib import closing
from http.client import HTTPSConnection

import pytest
from click.testing import CliRunner

from shoal.benchmarks.release import releases_since
from shoal.cli.root import shoal
from shoal.node.config.config import Config
from shoal.node.config.inherited import share_settings
from shoal.simulations.processes.agent_process import COMMAND, OFF, AgentProcess
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]
before_automatic_tls = pytest.mark.parametrize("released", ["0.2.0", "0.3.0"], indirect=True)

NO_LISTENERS = ("--consul-http", OFF, "--dns", OFF)
PRINT_LISTENERS = """
import sys
from shoal.node.config.config import Config
from shoal.node.config.inherited import inherit_settings
config = inherit_settings(Config.lan(), sys.argv[1])
print(config.http, config.consul_http, config.dns)
"""


def run(agent, *words):
    return CliRunner().invoke(shoal, [*words, "--data-dir", str(agent.data_dir)]).stdout


def is_ready_over_tls(agent, ca_file):
    context = ssl.create_default_context(cafile=ca_file)
    try:
        with closing(HTTPSConnection(agent.http_bind, timeout=15, context=context)) as connection:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
    except ssl.SSLCertVerificationError:
        return False


@before_automatic_tls
def test_released_host_stays_on_loopback(released):
    issuer = Config.lan(acl=True, http="0.0.0.0:4646", consul_http="0.0.0.0:8500", http_tls_ca="ca.pem")
    python = released[:-2]
    words = [*python, "-c", PRINT_LISTENERS, share_settings(issuer, "the CA")]
    assert subprocess.check_output(words, text=True).split() == ["127.0.0.1:4646", "None", "None"]


@before_automatic_tls
def test_released_host_joins_and_gets_a_certificate_once_upgraded(released, tmp_path):
    CliRunner().invoke(shoal, ["init", "--tls", str(tmp_path / "etc")])
    signer = AgentProcess("signer", tmp_path, ("--config", str(tmp_path / "etc/shoal.toml"), *NO_LISTENERS))
    old = AgentProcess("old", tmp_path, ())
    current, old.command = old.command, released
    try:
        signer.start()
        old.start("--join-token", run(signer, "join-token", "create").strip())
        wait_until("it is a member", lambda: "old" in run(signer, "members"))
        assert not (old.data_dir / "https.pem").exists()
        old.kill()
        old.command = current
        old.start()
        wait_until("it has a certificate", lambda: "installed a TLS certificate" in old.log_path.read_text())
    finally:
        signer.kill()
        old.kill()


@pytest.mark.parametrize("signer_version", ["released", "current"])
@pytest.mark.parametrize("released", releases_since("0.4.0"), indirect=True)
def test_each_version_signs_for_the_other_and_an_upgrade_keeps_the_certificate(released, signer_version, tmp_path):
    etc = tmp_path / "etc"
    signer = AgentProcess("signer", tmp_path, ("--config", str(etc / "shoal.toml"), *NO_LISTENERS))
    host = AgentProcess("host", tmp_path, NO_LISTENERS)
    old = signer if signer_version == "released" else host
    old.command = released

    def both_serve():
        return all(is_ready_over_tls(agent, etc / "ca.pem") for agent in (signer, host))

    subprocess.run([*signer.command, "init", "--tls", etc], check=True)
    try:
        signer.start()
        host.start("--join-token", run(signer, "join-token", "create").strip())
        wait_until("both serve verified HTTPS", both_serve, 60)
        certificate = (old.data_dir / "https.pem").read_text()

        old.kill()
        old.command = COMMAND
        old.start()
        wait_until("both serve it after the upgrade", both_serve, 60)
        assert (old.data_dir / "https.pem").read_text() == certificate
    finally:
        signer.kill()
        host.kill()
