"""An agent of the previous release in a cluster that has a CA."""

import ssl
import subprocess
from contextlib import closing
from http.client import HTTPSConnection

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.simulations.processes.agent_process import COMMAND, OFF, AgentProcess
from tests.support.polling import wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

NO_LISTENERS = ("--consul-http", OFF, "--dns", OFF)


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


@pytest.mark.parametrize("signer_version", ["released", "current"])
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
