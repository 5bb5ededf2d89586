"""serfclient from PyPI, against Shoal's implementation of Serf's RPC."""

import sys
from contextlib import closing
from importlib import import_module, metadata
from types import SimpleNamespace

import pytest

from shoal.simulations.processes.cluster import Cluster
from shoal.simulations.processes.port_block import free_address
from tests.clients.client_process import find_client
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


@pytest.fixture
def serfclient(monkeypatch):
    monkeypatch.syspath_prepend(find_client("serfclient"))
    # It looks up its own version with pkg_resources, which setuptools no longer ships.
    monkeypatch.setitem(sys.modules, "pkg_resources", SimpleNamespace(get_distribution=metadata.distribution))
    return import_module("serfclient")


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path)
    yield cluster
    cluster.take_down()


def test_every_method_works(serfclient, cluster, tmp_path):
    address, secret = free_address(), tmp_path / "rpc.secret"
    secret.touch(0o600)
    secret.write_text("secret\n")
    cluster.make("n1", "--rpc", address, "--rpc-auth-file", str(secret)).start()
    peer = cluster.make("n2", "--tag", "role=web")
    peer.start()

    def connect():
        host, _, port = address.rpartition(":")
        return closing(serfclient.SerfClient(host, int(port), rpc_auth="secret", timeout=15))

    def names(**filters):
        return sorted(member["Name"] for member in client.members(**filters).body["Members"])

    with connect() as client, connect() as listener:
        assert client.join(peer.gossip).body == {"Num": 1}
        wait_until("n2 is a member", lambda: names() == ["n1", "n2"])
        assert names(status="alive", tags={"role": "w.b"}) == ["n2"]
        assert client.stats().body["agent"] == {"name": "n1"}

        events = listener.stream("user:deploy").body
        listener.connection._socket.settimeout(15)  # the client would wait forever
        assert client.event("deploy", b"\xffv1", coalesce=False).head["Error"] == ""
        event = next(events).body
        assert (event["Event"], event["Name"], event["Payload"]) == ("user", "deploy", b"\xffv1")

        peer.kill()
        wait_until("n2 has failed", lambda: names(status="failed") == ["n2"])
        assert client.force_leave("n2").head["Error"] == ""
        wait_until("n2 has left", lambda: names(status="left") == ["n2"])
