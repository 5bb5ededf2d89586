"""What the key file requires follows a data directory through upgrades and rollbacks."""

import os
import signal

import pytest

from shoal.simulations.processes.agent_process import COMMAND, AgentProcess, run_shoal

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]


@pytest.fixture
def agent(tmp_path):
    agent = AgentProcess("n1", tmp_path)
    yield agent
    agent.kill()


def run_once(agent, command, *flags):
    agent.command = command
    agent.start(*map(str, flags))
    agent.rows()  # the agent has finished starting
    os.kill(agent.pid, signal.SIGTERM)
    assert agent.wait_end() == 0


def check_bare_start_is_refused(agent):
    agent.command = COMMAND
    agent.spawn()
    assert agent.wait_end() == 1
    assert "`acl` is not set" in agent.messages()


def test_either_release_can_turn_acls_on_and_off(agent, released):
    run_once(agent, released, "--acl")
    check_bare_start_is_refused(agent)
    run_once(agent, COMMAND, "--no-acl")
    run_once(agent, released, "--acl")
    check_bare_start_is_refused(agent)
    run_once(agent, COMMAND, "--acl")
    run_once(agent, released, "--no-acl")
    run_once(agent, COMMAND)


def test_host_that_joined_with_only_the_key_file_is_upgraded(agent, released, tmp_path):
    """The launch template's key file comes to ask for ACLs later, and the released agent has to read that too."""
    assert run_shoal("init", str(tmp_path / "prod")).returncode == 0
    key_file = tmp_path / "prod/cluster.key"
    asking = key_file.read_text()
    key_file.write_text(asking.replace("# This cluster uses ACLs.\n", ""))
    run_once(agent, released, "--key-file", key_file)
    key_file.write_text(asking)
    for command in (released, COMMAND):
        run_once(agent, command, "--key-file", key_file)


def test_operator_key_and_tls_outlast_a_rollback_without_the_key_file(agent, released, tmp_path):
    assert run_shoal("init", "--tls", str(tmp_path / "prod")).returncode == 0
    run_once(agent, COMMAND, "--acl", "--key-file", tmp_path / "prod/cluster.key")
    copy = agent.data_dir / "cluster.key"
    written = copy.read_text()
    assert "uses TLS" in written
    assert "operator key" in written
    run_once(agent, released, "--acl", "--key-file", copy)
    run_once(agent, COMMAND, "--acl")
    assert copy.read_text() == written
