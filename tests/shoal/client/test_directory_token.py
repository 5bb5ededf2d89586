"""A token from a data directory reaches that directory's agent and no other server."""

import os
import shutil

import pytest
from click.testing import CliRunner

from shoal.cli.root import shoal
from shoal.client import AsyncClient, Client, ClientError, RefusedError, local_agent, token_file
from shoal.node.storage.lock import DirectoryLock
from shoal.simulations.processes.agent_process import AgentProcess
from tests.shoal.cli.fake_agent import serve

KEYS = "/v1/cluster/keys"


@pytest.fixture
def stranger(monkeypatch):
    """Serve another program at what stands in for the default address."""
    with serve() as served:
        served.answer(f"GET {KEYS}", {"error": "no token"}, 401)
        monkeypatch.setattr(local_agent, "DEFAULT_URL", served.url)
        yield served


@pytest.fixture
def agent(tmp_path, monkeypatch):
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", "--acl"))
    monkeypatch.setattr(token_file, "default_data_dir", lambda: agent.data_dir)
    monkeypatch.setattr(token_file, "SERVICE_DATA_DIR", tmp_path / "missing")
    agent.start()
    yield agent
    agent.kill()


def _assert_withheld(stranger, environ):
    for client in (Client.from_environ(environ), AsyncClient.from_environ(environ).client):
        with pytest.raises(RefusedError, match="only for the agent running in that directory"):
            client.get(KEYS)
    assert "--token-file" in CliRunner().invoke(shoal, ["keys", "list"], env=environ).stderr
    assert not any("Authorization" in request.headers for request in stranger.asked)


@pytest.mark.end_to_end
def test_only_the_running_agent_receives_its_token(agent, stranger):
    elsewhere, record = {"SHOAL_HTTP_ADDR": stranger.url}, agent.data_dir / "http.url"
    assert "n1" in CliRunner().invoke(shoal, ["members"]).stdout
    assert Client.from_environ({"SHOAL_HTTP_ADDR": agent.url.replace("127.0.0.1", "localhost")}).get(KEYS)
    _assert_withheld(stranger, elsewhere)
    _assert_withheld(stranger, {**elsewhere, "SHOAL_DATA_DIR": str(agent.data_dir)})

    record.unlink()  # embedded nodes record no address
    assert Client.from_environ({"SHOAL_HTTP_ADDR": agent.url}).get(KEYS)
    _assert_withheld(stranger, {})

    agent.kill()
    _assert_withheld(stranger, {})
    record.write_text(f"{stranger.url}\n{os.getpid()}\n")  # both the port and the process ID have been reused
    (agent.data_dir / "lock").write_text(str(os.getpid()))
    _assert_withheld(stranger, {})


@pytest.mark.end_to_end
def test_a_token_file_in_a_data_directory_selects_its_agent(agent, stranger, tmp_path, monkeypatch):
    monkeypatch.setattr(token_file, "default_data_dir", lambda: tmp_path / "missing")
    file = agent.data_dir / "admin.token"
    environ = {"SHOAL_TOKEN_FILE": str(file)}
    assert "n1" in CliRunner().invoke(shoal, ["members", "--token-file", str(file)]).stdout
    assert Client.from_environ(environ).get(KEYS)
    agent.kill()
    _assert_withheld(stranger, environ)

    tunnel, copy = {**environ, "SHOAL_HTTP_ADDR": stranger.url}, {"SHOAL_TOKEN_FILE": shutil.copy(file, tmp_path)}
    for chosen in (tunnel, copy):
        Client.from_environ(chosen).exchange("GET", KEYS)
        assert "Authorization" in stranger.asked[-1].headers


def test_every_request_is_checked(stranger, tmp_path):
    (tmp_path / "admin.token").touch(0o600)
    (tmp_path / "admin.token").write_text("found")
    lock = DirectoryLock.acquire(tmp_path)
    client = Client.from_environ({"SHOAL_DATA_DIR": str(tmp_path)})
    client.exchange("GET", KEYS)
    lock.release()
    client.exchange("GET", KEYS)
    client.token = "chosen"
    client.exchange("GET", KEYS)
    assert [one.headers.get("Authorization") for one in stranger.asked] == ["Bearer found", None, "Bearer chosen"]


@pytest.mark.end_to_end
def test_client_that_is_older_than_the_agents_first_start_finds_the_token(tmp_path):
    agent = AgentProcess("n1", tmp_path, ("--profile", "local", "--acl"))
    environ = {"SHOAL_HTTP_ADDR": f"http://{agent.http_bind}", "SHOAL_DATA_DIR": str(agent.data_dir)}
    clients = Client.from_environ(environ), AsyncClient.from_environ(environ).client
    agent.start()
    try:
        assert all(client.get(KEYS) for client in clients)
    finally:
        agent.kill()


def test_client_without_a_readable_token_is_refused_once(stranger, tmp_path):
    (tmp_path / "admin.token").mkdir()  # even root cannot read this
    lock = DirectoryLock.acquire(tmp_path)
    with pytest.raises(RefusedError, match="requires a token"):
        Client.from_environ({"SHOAL_DATA_DIR": str(tmp_path)}).get(KEYS)
    lock.release()
    assert len(stranger.asked) == 1


def test_exposed_token_that_appears_later_fails_only_requests_that_need_one(stranger, tmp_path):
    lock = DirectoryLock.acquire(tmp_path)
    client = Client.from_environ({"SHOAL_DATA_DIR": str(tmp_path)})
    (tmp_path / "admin.token").write_text("secret")
    (tmp_path / "admin.token").chmod(0o644)
    with pytest.raises(ClientError, match="other users"):
        client.get(KEYS)
    lock.release()
    assert len(stranger.asked) == 1
