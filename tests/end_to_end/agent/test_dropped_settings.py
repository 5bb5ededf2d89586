"""An agent warns if it starts without settings that it had before."""

import os
import signal

import pytest

from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

FIRST_HOST = 'acl = true\ndns = "127.0.0.1:0"\nconsul_http = "127.0.0.1:0"\n'
SERVICE = '[[service]]\nname = "web"\nport = 80\n'


@pytest.fixture
def make_agent(tmp_path):
    agents = []

    def make(name, directory=tmp_path):
        agents.append(AgentProcess(name, directory))
        return agents[-1]

    yield make
    for agent in agents:
        agent.kill()


@pytest.fixture
def agent(make_agent):
    return make_agent("n1")


@pytest.fixture
def file(tmp_path):
    file = tmp_path / "shoal.toml"
    file.write_text(FIRST_HOST)
    return file


def stop(agent):
    os.kill(agent.pid, signal.SIGTERM)
    assert agent.wait_end() == 0


def start(agent, *flags):
    """Start or restart an agent, and return its warnings."""
    if not agent.ended:
        stop(agent)
    agent.start(*map(str, flags))
    agent.rows()  # the agent has finished starting
    return "\n".join(one["message"] for one in agent.log() if one["level"] == "warning")


def test_bare_restart_warns_until_the_file_is_back(agent, file):
    assert not start(agent, "--config", file)
    for _ in range(2):
        warning = start(agent)
        assert all(word in warning for word in ("acl", "dns", "consul_http", f"--config {file}", "--no-acl"))
    assert not start(agent, "--config", file)


def test_turning_acls_off_explicitly_ends_the_warning(agent):
    start(agent, "--acl")
    assert "--config" in start(agent)
    assert not start(agent, "--no-acl")
    assert not start(agent)


def test_acls_that_the_file_turns_off_need_no_warning(agent, file):
    start(agent, "--config", file)
    file.write_text(FIRST_HOST.replace("true", "false").replace('"127.0.0.1:0"', '"off"'))
    assert not start(agent, "--config", file)


def test_other_settings_are_reported_once(agent):
    start(agent, "--datacenter", "dc2", "--tag", "role=db", "--region", "global")
    warning = start(agent)
    assert [word in warning for word in ("datacenter", "tags", "region", "--no-acl")] == [True, True, False, False]
    assert not start(agent)


def test_restored_node_warns(make_agent, agent, file, tmp_path):
    start(agent, "--config", file)
    stop(agent)
    assert run_shoal("backup", str(tmp_path / "backup"), "--data-dir", str(agent.data_dir)).returncode == 0
    file.unlink()
    (tmp_path / "new").mkdir()
    restored = make_agent("n1", tmp_path / "new")
    assert "--config" in run_shoal("restore", str(tmp_path / "backup"), "--data-dir", str(restored.data_dir)).stdout
    assert f"--config {file}" in start(restored)


def test_joined_host_warns_only_about_what_the_token_did_not_give_it(make_agent, agent, file):
    start(agent, "--config", file, "--datacenter", "dc2")
    token = agent.shoal("join-token", "create", "--uses", "2").stdout.strip()
    same, other = make_agent("n2"), make_agent("n3")
    assert not start(same, "--join-token", token, "--acl", "--log-level", "debug")
    assert not start(same)
    start(other, "--join-token", token, "--datacenter", "dc3")
    assert any("datacenter" in line and "--config" in line for line in start(other).splitlines())


def test_keys_and_seeds_are_needed_only_once(make_agent, agent):
    start(agent)
    joiner = make_agent("n2")
    start(joiner, "--key-file", agent.data_dir / "cluster.key", "--join", agent.gossip)
    assert not start(joiner)


def test_services_of_a_forgotten_directory_are_reported_but_not_deleted_ones(agent, tmp_path):
    directory = tmp_path / "conf.d"
    directory.mkdir()
    (directory / "web.toml").write_text(SERVICE)
    start(agent, "--config-dir", directory)
    assert "web.toml" in start(agent)
    start(agent, "--config-dir", directory)
    (directory / "web.toml").unlink()
    assert not start(agent, "--config-dir", directory)


def test_reload_counts_only_for_what_it_applies(agent, file):
    file.write_text('acl = true\ntags = { role = "db" }\n')
    start(agent, "--config", file)
    file.write_text('journal_max_age = "1h"\n')
    assert agent.shoal("reload").returncode == 0
    warning = start(agent)
    assert [word in warning for word in ("acl", "journal_max_age", "tags")] == [True, True, False]


def test_status_notes_a_member_without_acls(make_agent, agent, file):
    start(agent, "--config", file)
    joiner = make_agent("n2")
    start(joiner, "--join-token", agent.shoal("join-token", "create").stdout.strip())
    start(agent)
    wait_until("status has the note", lambda: "ACLs" in joiner.shoal("status").stdout)
    wait_until("the cluster is healthy", lambda: joiner.shoal("status").returncode == 0)
