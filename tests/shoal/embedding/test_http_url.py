"""Commands and clients find an embedded node that serves HTTP by its data directory, as they find an agent."""

import os

import pytest

import shoal
from shoal import blocking
from shoal.client import Client
from shoal.client.local_agent import find_local_agent
from shoal.node.storage.http_url import publish_url, read_url
from tests.support.certificate import Authority

pytestmark = pytest.mark.slow


@pytest.fixture
def config(tmp_path):
    return shoal.Config.local(name="n1", bind="127.0.0.1:0", http="127.0.0.1:0", data_dir=tmp_path / "n1")


@pytest.mark.parametrize("uses_tls", [False, True])
def test_client_finds_the_node_by_its_directory(config, tmp_path, uses_tls):
    config = config.replace(acl=True)
    if uses_tls:
        certificate, key = Authority.make(tmp_path / "ca").issue("n1")
        config = config.replace(http_tls_cert=certificate, http_tls_key=key)
    with blocking.Cluster(config, serve_http=True) as cluster:
        assert find_local_agent(config.data_dir)[0] == cluster.http_url
        client = Client.from_environ({"SHOAL_DATA_DIR": str(config.data_dir)})
        assert [member["name"] for member in client.members()["members"]] == ["n1"]
    assert not list(config.data_dir.glob("http.*"))


def test_node_without_listeners_records_nothing(config):
    with blocking.Cluster(config):
        assert not list(config.data_dir.glob("http.*"))


def test_forked_child_leaves_the_record_alone(tmp_path, monkeypatch):
    child_pid = os.getpid() + 1
    with publish_url(tmp_path, "http://127.0.0.1:1"):
        monkeypatch.setattr(os, "getpid", lambda: child_pid)
    assert read_url(tmp_path) == "http://127.0.0.1:1"
