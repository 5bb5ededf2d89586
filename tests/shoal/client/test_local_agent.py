"""Finding the local agent through its data directory."""

import socket

import pytest

from shoal.client import local_agent, token_file
from shoal.client.local_agent import find_local_agent
from shoal.node.storage.http_url import HTTP_URL_FILE_NAME, publish_url

URL = "http://127.0.0.2:1"


@pytest.fixture
def default(tmp_path, monkeypatch):
    """Stand in for the default address with a socket that is bound but not listening."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        monkeypatch.setattr(local_agent, "DEFAULT_URL", f"http://127.0.0.1:{sock.getsockname()[1]}")
        monkeypatch.setattr(token_file, "default_data_dir", lambda: tmp_path / "missing")
        monkeypatch.setattr(token_file, "SERVICE_DATA_DIR", tmp_path)
        yield sock


def test_a_running_agent_is_found(default, tmp_path):
    with publish_url(tmp_path, URL):
        assert find_local_agent(None) == (URL, tmp_path)
    assert find_local_agent(None) == (local_agent.DEFAULT_URL, None)


def test_the_default_address_wins_unless_a_directory_is_given(default, tmp_path):
    default.listen()
    with publish_url(tmp_path, URL):
        assert find_local_agent(None) == (local_agent.DEFAULT_URL, None)
        assert find_local_agent(tmp_path) == (URL, tmp_path)


@pytest.mark.parametrize("text", [f"{URL}\n{2**31 - 1}\n", f"{URL}\n{2**80}\n", URL, ""])
def test_a_stale_or_damaged_file_is_ignored(default, tmp_path, text):
    (tmp_path / HTTP_URL_FILE_NAME).write_text(text)
    assert find_local_agent(tmp_path) == (local_agent.DEFAULT_URL, tmp_path)


def test_a_directory_that_others_can_write_to_is_ignored(default, tmp_path):
    tmp_path.chmod(0o777)
    with publish_url(tmp_path, URL):
        assert find_local_agent(tmp_path) == (local_agent.DEFAULT_URL, tmp_path)
