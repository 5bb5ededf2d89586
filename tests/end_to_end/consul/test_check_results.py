"""What `consul watch`, the log and `shoal history` show of the HTTP checks of real agents."""

import time
from http.server import BaseHTTPRequestHandler
from socketserver import TCPServer
from threading import Thread

import pytest

from shoal.node.services.publisher import OUTPUT_EVERY_S
from tests.clients.client_process import find_program
from tests.support.consul_cluster import consul_port, get, print_figure, put, running_consul_cluster, wait_catalog
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end

SECRET = "hunter2"


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == "/health" else 401)
        self.end_headers()
        self.wfile.write(f"{SECRET} at {time.time()}".encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def url():
    with TCPServer(("127.0.0.1", 0), Page) as server:
        Thread(target=server.serve_forever, args=(0.05,)).start()
        yield f"http://127.0.0.1:{server.server_address[1]}"
        server.shutdown()


def register(agent, id, url):
    put(agent, "agent/service/register", {"Name": "web", "ID": id, "Check": {"HTTP": url, "Interval": "1s"}})


def test_the_log_and_the_history_have_the_status_code_of_a_first_failure(tmp_path, url):
    with running_consul_cluster(tmp_path, 1) as cluster:
        (agent,) = cluster.agents
        register(agent, "web1", f"{url}/wrong")
        wait_catalog("the check has run", agent, "agent/checks", lambda checks: SECRET in str(checks))
        history = agent.shoal("history", "web").stdout
        print_figure(history)
        assert "is still critical: HTTP 401" in history
        wait_until("the failure is logged", lambda: "HTTP 401" in (tmp_path / f"{agent.name}.log").read_text())
        assert SECRET not in history + (tmp_path / f"{agent.name}.log").read_text()


@pytest.mark.long
def test_consul_watch_ignores_a_timestamp_in_a_passing_page(tmp_path, url):
    program = find_program("consul")
    runs = tmp_path / "runs"
    with running_consul_cluster(tmp_path, 2) as cluster:
        for number in range(5):
            register(cluster.agents[number % 2], f"web{number}", f"{url}/health")
        watcher = cluster.agents[0]
        wait_catalog("all pass", watcher, "health/service/web", lambda found: str(found).count(SECRET) == 5)
        before = get(watcher, "agent/checks")
        address = f"-http-addr=127.0.0.1:{consul_port(watcher)}"
        command = [program, "watch", address, "-type=service", "-service=web", f"echo run >>{runs}"]
        with running(command, env={"CHECKPOINT_DISABLE": "1", "PATH": "/usr/bin:/bin"}):
            wait_until("the handler has run", runs.exists)
            time.sleep(1.5 * OUTPUT_EVERY_S)
        assert runs.read_text() == "run\n"
        assert get(watcher, "agent/checks") != before
