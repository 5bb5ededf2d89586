"""The obligations to a secured cluster and the spare certificates of a release still apply. See `write_protections`."""

from contextlib import closing

import pytest

from shoal.benchmarks.release import releases_since
from shoal.node.storage.erase import is_state_erased
from shoal.node.storage.key_file import read_requirements
from shoal.node.storage.snapshot import load_snapshot
from shoal.simulations.processes.agent_process import OFF, AgentProcess, run_shoal
from tests.compatibility.archives import set_clock_back, unpack
from tests.compatibility.write_tls import served_certificate
from tests.support.effort import long_except_last
from tests.support.polling import wait_until

pytestmark = [
    pytest.mark.end_to_end,
    pytest.mark.parametrize("release", long_except_last(2, releases_since("0.13.0"))),
]


@pytest.fixture
def agent(tmp_path):
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", "--acl"))
    yield agent
    agent.kill()


@pytest.mark.parametrize(
    ("source", "lost"), [("data directory", "cluster.key"), ("data directory", "state.db*"), ("backup", "cluster.key")]
)
def test_tls_and_the_operator_key_are_still_required(agent, tmp_path, release, source, lost):
    """The database and the node's copy of the key file each suffice."""
    expected = unpack(f"{release}-protections", source, agent, tmp_path)
    for file in list(agent.data_dir.glob(lost)):
        file.unlink()

    flags = ("--data-dir", str(agent.data_dir), "--acl", "--bind", "127.0.0.1:0", "--http", "0.0.0.0:0")
    check = run_shoal("config", "check", *flags)
    assert check.returncode != 0
    assert "cluster has a CA" in check.stderr

    agent.start()
    wait_until("the agent has loaded its HTTP API", agent.view, 60)
    assert agent.get("/v1/cluster/status")["security"]["operator_key"]
    assert read_requirements(agent.data_dir / "cluster.key").operator_key == expected["operator_key"]


def test_spare_certificate_is_served_once_the_clock_is_right(agent, tmp_path, release):
    expected = unpack(f"{release}-protections", "data directory", agent, tmp_path)
    config = tmp_path / "etc/shoal.toml"
    config.write_text(config.read_text().replace(expected["etc"], str(config.parent)))
    signer = AgentProcess("signer", tmp_path, ("--config", str(config), "--consul-http", OFF, "--dns", OFF))
    set_clock_back(signer, expected["killed_at"])
    try:
        signer.start()
        assert served_certificate(signer.url, tmp_path / "etc/ca.pem") == expected["spare"] != ""
    finally:
        signer.kill()


def test_erased_database_needs_no_rewrite(agent, tmp_path, release):
    unpack(f"{release}-protections", "data directory", agent, tmp_path)
    with closing(load_snapshot(agent.data_dir / "state.db")) as database:
        assert is_state_erased(database)
