"""What a running cluster reports: events as they happen, evidence, readiness and metrics, and to which clients."""

import json
import subprocess
import sys
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from shoal.client.error import ClientError
from shoal.client.server_event import ServerEvent
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.support.http import request
from tests.support.polling import wait_until
from tests.support.programs import running

pytestmark = pytest.mark.end_to_end


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run one cluster for all tests of this file; each test leaves three alive members."""
    with running_cluster(tmp_path_factory.mktemp("watched"), 3) as three:
        yield three


@pytest.fixture
def three(cluster: Cluster) -> Cluster:
    """Return the cluster once all members are alive."""
    cluster.wait_all_alive()
    return cluster


class EventReader:
    """Follows an agent's events in a thread, until it is closed."""

    def __init__(self, agent: AgentProcess, index: int | None = None) -> None:
        self.events: list[ServerEvent] = []
        self._params = {"index": str(index)} if index is not None else {}
        self._client = agent.client()
        threading.Thread(target=self._follow, daemon=True).start()
        wait_until("the stream has begun", lambda: self.events)

    def _follow(self) -> None:
        try:
            for event in self._client.events("/v1/cluster/events", self._params, silence_max_s=30):
                self.events.append(event)
        except ClientError:
            return

    def kinds(self, name: str) -> list[str]:
        """Return the kinds of the events about a member, in order."""
        return [event.kind for event in self.events if event.data and event.data.get("name") == name]


def test_kill_is_reported_as_events_and_explained(three: Cluster) -> None:
    """A killed member is suspect, failed and alive again in the stream of events.

    `shoal explain` lists the accusers and their paths.
    """
    watcher, victim = three.seed, three.agent("n3")
    reader = EventReader(watcher)
    began_at = reader.events[0].index
    victim.kill()
    wait_until("n3's failure is reported", lambda: "member-failed" in reader.kinds("n3"))

    evidence = watcher.get("/v1/cluster/explain/n3")
    assert evidence["status"] == "failed"
    changes = [entry["change"] for entry in evidence["entries"]]
    assert changes.index("member-suspect") < changes.index("member-failed")
    accusers = {
        by for entry in evidence["entries"] if entry["change"] in ("member-suspect", "confirmed") for by in entry["by"]
    }
    assert accusers <= {"n1", "n2"}
    assert accusers
    paths = [
        path
        for agent in three.agents[:2]
        for entry in agent.get("/v1/cluster/explain/n3")["entries"]
        for path in entry["paths"]
    ]
    assert any(path.startswith("direct ping") for path in paths)
    assert any(path.startswith("through n") for path in paths)
    assert any(path.startswith("stream") for path in paths)
    words = watcher.shoal("explain", "n3").stdout
    assert "did not refute in time" in words
    assert "direct ping" in words or "was suspected of having failed" in words

    victim.start()
    wait_until(
        "n3's return is reported",
        lambda: reader.kinds("n3")[-1:] in (["member-alive"], ["member-join"], ["member-restart"]),
    )
    assert reader.kinds("n3")[:2] == ["member-suspect", "member-failed"]
    indexes = [event.index or 0 for event in reader.events if event.data]
    assert indexes == sorted(set(indexes))

    resumed = EventReader(watcher, began_at)
    wait_until("the resumed stream has all", lambda: resumed.kinds("n3") == reader.kinds("n3"))


def test_stream_resumed_from_another_process_begins_with_a_gap(three: Cluster) -> None:
    reader = EventReader(three.seed, index=1)
    wait_until("the gap is reported", lambda: any(event.kind == "gap" for event in reader.events))


def test_monitor_prints_one_json_object_per_change(three: Cluster) -> None:
    with running(
        [sys.executable, "-m", "shoal", "monitor", "--json", "--http", three.seed.url],
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        text=True,
    ) as monitor:
        assert monitor.stdout is not None
        lines: list[dict[str, Any]] = []
        reading = threading.Thread(target=lambda: lines.extend(map(json.loads, monitor.stdout or ())), daemon=True)
        reading.start()
        number = 0

        def is_printed() -> bool:
            nonlocal number
            number += 1
            three.agent("n2").ask("PUT", "/v1/cluster/tags", body={"set": {"turn": str(number)}})
            return any(line.get("event") == "member-update" and line.get("name") == "n2" for line in lines)

        wait_until("monitor prints the update", is_printed)


def test_livez_and_readyz_need_no_token(three: Cluster) -> None:
    for agent in three.agents:
        for path in ("/livez", "/readyz"):
            answer = agent.client(token="").exchange("GET", path)
            assert (answer.status, answer.json()["ok"]) == (200, True)


def test_metrics_reflect_cluster_activity(three: Cluster) -> None:
    seed = three.seed
    probes = seed.metric("shoal_probes_total")
    assert seed.metric("shoal_members", status="alive") == 3
    assert seed.metric("shoal_datagrams_total", direction="in") > 0
    assert seed.metric("shoal_handshakes_total", result="ok") >= 2
    wait_until("probes go on", lambda: seed.metric("shoal_probes_total") > probes)
    assert seed.shoal("health").returncode == 0


@pytest.mark.parametrize(
    ("header", "value"),
    [("Host", "evil.example"), ("Host", "evil.example:80"), ("Origin", "http://evil.example"), ("Origin", "null")],
)
def test_foreign_host_or_origin_gets_403(three: Cluster, header: str, value: str) -> None:
    """Every kind of route refuses a foreign Host or Origin, so that a web page cannot use the API."""
    for method, path in (("GET", "/v1/agent/members"), ("PUT", "/v1/agent/force-leave?node=n2"), ("GET", "/livez")):
        status, _ = _raw(three.seed, method, path, {header: value})
        assert status == 403
    three.wait_all_alive()


def test_admin_routes_need_the_token(three: Cluster) -> None:
    seed = three.seed
    routes = [
        ("GET", "/v1/cluster/keys", None),
        ("POST", "/v1/cluster/keys", None),
        ("POST", "/v1/cluster/leave", None),
        ("PUT", "/v1/cluster/tags", {"set": {"a": "b"}}),
    ]
    for token in ("", "wrong", seed.token + "x", three.agent("n2").token):
        for method, path, body in routes:
            answer = seed.client(token).exchange(method, path, body=body)
            assert answer.status in (401, 403), (method, path, token)
            assert answer.json()["error"]
    assert seed.rows()["n1"]["tags"] == {}
    assert len(seed.get("/v1/cluster/keys")["keys"]) == 1
    assert not seed.ended


def test_secret_files_are_readable_only_by_their_owner(three: Cluster) -> None:
    for name in ("admin.token", "cluster.key"):
        assert (three.seed.data_dir / name).stat().st_mode & 0o077 == 0
    assert not any(path.stat().st_mode & 0o007 for path in three.seed.data_dir.iterdir())


def _raw(agent: AgentProcess, method: str, path: str, headers: dict[str, str]) -> tuple[int, bytes]:
    """Make a request with any headers."""
    reply = request(agent.url, method, path, headers=headers, timeout_s=10)
    return reply.status, reply.body
