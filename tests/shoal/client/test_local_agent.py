"""Finding the local agent through its data directory."""

import os
import socket
import ssl

import pytest

from shoal.client import Client, ClientError, local_agent, token_file
from shoal.client.local_agent import find_certificate, find_local_agent
from shoal.node.storage.http_url import HTTP_URL_FILE_NAME, publish_certificate, publish_url
from tests.shoal.cli.fake_agent import serve
from tests.support.certificate import Authority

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


def test_a_listener_at_the_default_address_does_not_hide_the_agent(default, tmp_path):
    default.listen()
    with publish_url(tmp_path, URL):
        assert find_local_agent(None) == find_local_agent(tmp_path) == (URL, tmp_path)


@pytest.mark.parametrize("text", [f"{URL}\n{2**31 - 1}\n", f"{URL}\n{2**80}\n", URL, ""])
def test_a_stale_or_damaged_file_is_ignored(default, tmp_path, text):
    (tmp_path / HTTP_URL_FILE_NAME).write_text(text)
    assert find_local_agent(tmp_path) == (local_agent.DEFAULT_URL, tmp_path)


def test_a_directory_that_others_can_write_to_is_ignored(default, tmp_path):
    tmp_path.chmod(0o777)
    with publish_url(tmp_path, URL):
        assert find_local_agent(tmp_path) == (local_agent.DEFAULT_URL, tmp_path)


def test_only_the_service_directory_may_belong_to_another_user(default, tmp_path, monkeypatch):
    other = tmp_path / "other"
    other.mkdir(0o700)
    if os.geteuid() == 0:
        for directory in (tmp_path, other):
            os.chown(directory, 12345, -1)
    else:
        monkeypatch.setattr(os, "geteuid", lambda: 0)
    with publish_url(tmp_path, URL), publish_url(other, URL):
        for directory in (tmp_path, other):
            publish_certificate(directory, URL, "pem")
        assert (find_local_agent(None), find_certificate(URL, None)) == ((URL, tmp_path), "pem")
        assert (find_local_agent(other), find_certificate(URL, other)) == ((local_agent.DEFAULT_URL, other), None)


def test_a_certificate_applies_only_to_the_running_agents_address(default, tmp_path):
    url = "https://127.0.0.1:1"
    publish_certificate(tmp_path, url, "pem")
    assert find_certificate(url, None) is None
    with publish_url(tmp_path, url):
        assert find_certificate(url, None) == find_certificate("https://localhost:1", None) == "pem"
        assert find_certificate("https://127.0.0.1:2", None) is None
        tmp_path.chmod(0o777)
        assert find_certificate(url, None) is None
        tmp_path.chmod(0o700)
        (tmp_path / "http.crt").write_text(f"{url}\n{2**31 - 1}\npem")  # left by a killed agent
        assert find_certificate(url, None) is None
    assert not list(tmp_path.iterdir())


@pytest.fixture(scope="module")
def secure(tmp_path_factory):
    """Yield a fake agent with a certificate from a private CA, and that CA."""
    authority = Authority.make(tmp_path_factory.mktemp("tls") / "ca")
    authority.issue("sibling")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(*authority.issue("served"))
    with serve(context) as agent:
        agent.answer("GET /ping", {"ok": True})
        yield agent, authority


@pytest.mark.slow
@pytest.mark.parametrize("recorded", ["sibling.pem", "ca.pem", "served.csr"])
def test_only_the_recorded_certificate_is_accepted(secure, tmp_path, recorded):
    agent, authority = secure
    with publish_url(tmp_path, agent.url):
        publish_certificate(tmp_path, agent.url, (authority.folder / recorded).read_text())
        with pytest.raises(ClientError, match=r"http\.crt"):
            Client.from_environ({"SHOAL_DATA_DIR": str(tmp_path)}).get("/ping")


def test_a_reload_during_the_handshake_is_retried(secure):
    agent, authority = secure
    client = Client(agent.url)
    client.find_certificate = iter(
        (authority.folder / f"{name}.pem").read_text() for name in ("sibling", "served")
    ).__next__
    assert client.get("/ping") == {"ok": True}


def test_a_dual_stack_tls_listener_is_not_mistaken_for_another_agent(default, secure, tmp_path, monkeypatch):
    agent, _ = secure
    monkeypatch.setattr(local_agent, "DEFAULT_URL", agent.url.replace("https", "http"))
    url = agent.url.replace("127.0.0.1", "[::1]")
    with publish_url(tmp_path, url):
        assert find_local_agent(None) == (url, tmp_path)
