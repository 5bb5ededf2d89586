"""A released agent joins a cluster that has a CA, and serves no cleartext to other hosts."""

import subprocess

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.node.config.config import Config
from shoal.node.config.inherited import share_settings
from shoal.simulations.processes.agent_process import OFF, AgentProcess
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.long,
    pytest.mark.parametrize("released", ["602bdcf9", "e2c9dfd5"], indirect=True),
]

PRINT_LISTENERS = """
import sys
from shoal.node.config.config import Config
from shoal.node.config.inherited import inherit_settings
config = inherit_settings(Config.lan(), sys.argv[1])
print(config.http, config.consul_http, config.dns)
"""


def test_released_host_stays_on_loopback(released):
    issuer = Config.lan(acl=True, http="0.0.0.0:4646", consul_http="0.0.0.0:8500", http_tls_ca="ca.pem")
    python = released[:-2]
    words = [*python, "-c", PRINT_LISTENERS, share_settings(issuer, "the CA")]
    assert subprocess.check_output(words, text=True).split() == ["127.0.0.1:4646", "None", "None"]


def test_released_host_joins_and_gets_a_certificate_once_upgraded(released, tmp_path):
    def run(agent, *words):
        return CliRunner().invoke(shoal, [*words, "--data-dir", str(agent.data_dir)]).stdout

    CliRunner().invoke(shoal, ["init", "--tls", str(tmp_path / "etc")])
    no_listeners = ("--consul-http", OFF, "--dns", OFF)
    signer = AgentProcess("signer", tmp_path, ("--config", str(tmp_path / "etc/shoal.toml"), *no_listeners))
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
