"""A host that leaves when it stops, and whose agent returns before its servers do."""

import json
import signal
import socket

import pytest

from tests.support.consul_cluster import get, running_consul_cluster, wait_catalog
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end


def test_dead_and_removed_instances_never_pass(tmp_path):
    with running_consul_cluster(tmp_path, 3) as cluster, socket.create_server(("127.0.0.1", 0)) as server:
        observer, _, host = cluster.agents
        port = server.getsockname()[1]
        dead = {"name": "web", "id": "dead", "check": {"tcp": f"127.0.0.1:{port}", "interval": "10s"}}
        removed = {"name": "web", "id": "removed"}
        directory = tmp_path / "services"
        directory.mkdir()

        def stop():
            host.send_signal(signal.SIGTERM)
            host.wait_end()

        def start(*services):
            (directory / "web.json").write_text(json.dumps({"services": services}))
            host.start("--leave-on-terminate", "--config-dir", str(directory), join=[observer.gossip])

        stop()
        start(dead, removed)
        wait_until("both pass", lambda: len(get(observer, "health/service/web", passing="1")) == 2)
        stop()
        wait_catalog("it has left", observer, "health/service/web", lambda found: not found)
        server.shutdown(socket.SHUT_RDWR)
        start(dead)

        def is_back():
            entries = get(observer, "health/service/web")
            for entry in entries:
                assert entry["Service"]["ID"] == "dead"
                assert any(check["Status"] == "critical" for check in entry["Checks"])
            return entries

        wait_until("it is listed again", is_back)
