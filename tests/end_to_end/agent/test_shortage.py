"""Real agents at the kernel's limits on tasks and open files, and after the limits are lifted."""

import json
import os
import resource
import signal
import socket
import sys
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from shoal.client.http import Client
from shoal.simulations.processes.cluster import Cluster
from tests.support.consul_cluster import CONSUL
from tests.support.polling import wait_until
from tests.support.webhook_receiver import receiving_webhooks

pytestmark = [pytest.mark.end_to_end, pytest.mark.skipif(not hasattr(resource, "prlimit"), reason="needs Linux")]

DASHBOARD_OPENS_A_FILE = """
import os, shoal.api.ui.bundle, shoal.cli
shoal.api.ui.bundle._pack = lambda *_: open(os.devnull)
shoal.cli.main()
"""
"""An agent with a route that does not handle the failure to open a file, which no real route is known to do."""


@pytest.fixture
def cgroup():
    """Yield a new pids cgroup."""
    root = Path("/sys/fs/cgroup")
    group = (root / "pids" if (root / "pids").is_dir() else root) / f"shoal-test-{os.getpid()}"
    try:
        group.mkdir()
    except OSError as error:
        pytest.skip(f"cannot create a cgroup: {error}")
    try:
        if not (group / "pids.max").exists():
            pytest.skip("the pids controller is not enabled")
        yield group
    finally:
        wait_until("the cgroup is empty", lambda: not (group / "cgroup.procs").read_text())
        group.rmdir()


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path)
    yield cluster
    cluster.take_down()


@pytest.fixture
def service_port():
    with socket.create_server(("127.0.0.1", 0), backlog=1_000) as listener:
        yield listener.getsockname()[1]


def consul(agent, method, path, body=None):
    return Client(agent.listening["consul_http"], agent.token).exchange(method, path, {}, body)


def add_check(agent, name, **fields):
    body = {"Name": name, "Interval": "1s", **fields}
    assert consul(agent, "PUT", "/v1/agent/check/register", body).status == 200


def wait_for_check(agent, name, status, output=""):
    def matches():
        check = json.loads(consul(agent, "GET", "/v1/agent/checks").body)[name]
        return check["Status"] == status and output in check["Output"]

    wait_until(f"{name} is {status}", matches)


def test_agent_starts_and_works_without_threads(cgroup, cluster, service_port, tmp_path):
    (cgroup / "pids.max").write_text("1")
    (config := tmp_path / "shoal.toml").write_text("")
    handled = tmp_path / "handled"
    with receiving_webhooks() as (receiver, received):
        agent = cluster.make(
            "n1",
            *(*CONSUL, "--config", str(config), "--enable-script-checks"),
            *("--event-handler", f"user=http://localhost:{receiver.rpartition(':')[2]}/"),
            *("--event-handler", f"user=echo $SERF_USER_EVENT >> {handled}"),
        )
        agent.launcher = ("sh", "-c", f'echo $$ > {cgroup}/cgroup.procs && exec "$@"', "sh")
        agent.start()
        add_check(agent, "local", TCP=f"localhost:{service_port}")
        add_check(agent, "script", Args=["true"])
        agent.client().fire("deploy")
        wait_until("the webhook is delivered", lambda: received)
    wait_for_check(agent, "local", "passing")
    wait_for_check(agent, "script", "critical", "cannot start a thread or process")
    config.write_text('[tags]\nrole = "db"')
    assert consul(agent, "PUT", "/v1/agent/reload").status == 200
    assert agent.rows()["n1"]["tags"]["role"] == "db"
    assert "cannot start a thread" in consul(agent, "GET", "/v1/agent/host").body.decode()
    assert "cannot start a thread" in agent.messages()

    agent.process.send_signal(signal.SIGTERM)
    assert agent.wait_end() == 0
    agent.start()
    wait_for_check(agent, "local", "passing")
    (cgroup / "pids.max").write_text("max")
    wait_for_check(agent, "script", "passing")
    wait_until("the script has handled the event", lambda: handled.exists() and handled.read_text() == "deploy\n")
    assert not agent.contained_errors()


def test_failed_request_is_logged_as_a_shortage(cluster):
    agent = cluster.make("n1")
    agent.command = (sys.executable, "-c", DASHBOARD_OPENS_A_FILE)
    agent.start()
    with closing(HTTPConnection(agent.http_bind, timeout=20)) as connection:
        connection.request("GET", "/readyz")
        connection.getresponse().read()
        limits = resource.prlimit(agent.pid, resource.RLIMIT_NOFILE)
        resource.prlimit(agent.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
        connection.request("GET", "/ui/")
        assert "run out of file descriptors" in connection.getresponse().read().decode()
    wait_until("the log names the shortage", lambda: "run out of file descriptors" in agent.messages())


def test_agent_recovers_from_exhausted_descriptors(cluster, service_port):
    agent, peer = cluster.make("n1", *CONSUL), cluster.make("n2")
    cluster.start_made()
    add_check(agent, "local", TCP=f"127.0.0.1:{service_port}")
    wait_for_check(agent, "local", "passing")

    limits = resource.prlimit(agent.pid, resource.RLIMIT_NOFILE)
    resource.prlimit(agent.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
    agent.process.send_signal(signal.SIGHUP)
    wait_until("the check names the shortage", lambda: "run out of file descriptors" in agent.log_path.read_text())
    assert peer.sees("n1", "alive")

    resource.prlimit(agent.pid, resource.RLIMIT_NOFILE, limits)
    wait_for_check(agent, "local", "passing")
    assert consul(agent, "PUT", "/v1/agent/reload").status == 200
    assert not agent.contained_errors()
