"""Webhooks of real agents: delivery across kill -9, and alerts in a real Alertmanager."""

import json
import random
import threading
import time
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from shoal.simulations.processes.cluster import Cluster
from tests.shoal.monitoring.alertmanager import running_alertmanager
from tests.support.http import request
from tests.support.polling import hold_for, wait_until

pytestmark = [pytest.mark.end_to_end, pytest.mark.long]

KILLS = 100


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_accepted = self.server.is_open and body.endswith(b"}")
        if is_accepted:
            self.server.ids[json.loads(body)["data"]["name"]].add(self.headers["webhook-id"])
        self.send_response(204 if is_accepted else 503)
        self.end_headers()

    def log_message(self, *_):
        pass


@pytest.fixture
def receiver():
    with ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        server.is_open, server.ids = False, defaultdict(set)
        server.handle_error = lambda *_: None  # a killed agent resets its connection
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
def cluster(tmp_path):
    cluster = Cluster(tmp_path)
    yield cluster
    cluster.take_down()


@pytest.fixture
def alertmanager(tmp_path):
    (config := tmp_path / "alertmanager.yml").write_text("route: {receiver: none}\nreceivers: [{name: none}]\n")
    with running_alertmanager(config) as address:
        yield f"http://{address}"


def firing(url):
    try:
        reply = request(url, "GET", "/api/v2/alerts", timeout_s=5)
    except OSError:
        return None
    return [alert["labels"]["member"] for alert in reply.json()] if reply.status == 200 else None


def test_kills_between_event_and_delivery_lose_nothing(cluster, receiver):
    """No event can be delivered before the kill that follows it.

    Half of the kills come just after the agent has shown the event to a reader, when its cursor is certainly stored.
    The others come at a random moment while the event arrives.
    """
    sender = cluster.make("n1", "--restart-grace", "1m")  # n2 stays a member, however slowly it restarts
    agent = cluster.make("n2", "--event-handler", f"user=http://127.0.0.1:{receiver.server_port}/")
    cluster.start_made()
    rng, names = random.Random(1), [f"event-{number}" for number in range(KILLS)]
    for number, name in enumerate(names):
        receiver.is_open = False
        with agent.client().subscribe(name) as events:
            sender.client().fire(name)
            next(events) if number % 2 == 0 else time.sleep(rng.uniform(0, 0.03))
            agent.kill()
        receiver.is_open = number % 10 == 9
        agent.start(join=[sender.gossip])
        wait_until("n2 is back", lambda: agent.sees("n1", "alive"))
    wait_until("all events arrive", lambda: len(receiver.ids) == KILLS, 60)
    assert list(receiver.ids) == names
    assert all(len(ids) == 1 for ids in receiver.ids.values())


def test_alertmanager_gets_one_alert_from_two_agents_and_its_resolution(cluster, alertmanager, tmp_path):
    (config := tmp_path / "alerts.toml").write_text(f'[[handler]]\nurl = "{alertmanager}"\nformat = "alertmanager"\n')
    first, second = (cluster.make(name, "--config", str(config)) for name in ("n1", "n2"))
    third = cluster.make("n3")
    cluster.start_made()

    third.kill()
    cluster.wait_seen("n3", "failed")
    wait_until("the alert fires", lambda: firing(alertmanager) == ["n3"])
    first.kill()
    first.start(join=[second.gossip])
    hold_for(1, "one alert fires", lambda: firing(alertmanager).count("n3") == 1)
    third.start(join=[second.gossip])
    wait_until("the alert is resolved", lambda: firing(alertmanager) == [])

    third.kill()
    cluster.wait_seen("n3", "failed")
    wait_until("the alert fires again", lambda: firing(alertmanager) == ["n3"])
    first.kill()
    second.kill()
    third.start()
    first.start(join=[third.gossip])
    wait_until("an agent that missed the return resolves it", lambda: "n3" not in firing(alertmanager))
