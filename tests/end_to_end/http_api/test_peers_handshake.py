"""POST /v1/peers fails within 10 s where there is no peer, and delays no other request."""

import json
import signal
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from shoal.client.response import Response
from shoal.node.storage.file import write_new_file
from shoal.node.storage.key_file import write_key_file
from shoal.protocol.refusal import Refusal
from shoal.protocol.swim.keys.key_file import encode_key_file, parse_key_file
from shoal.protocol.swim.keys.keyring import Keyring
from shoal.protocol.ulid import ClusterId
from shoal.simulations.processes.agent_process import AgentProcess
from shoal.simulations.processes.cluster import Cluster
from tests.support import strange_server as strange
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

PEERS = "/v1/peers"
LONGEST_S = 10.0
"""The limit that the Peers API promises."""
HANG_UP_NOTICED_S = 0.1
"""Time for the agent to notice that its client is gone; a handshake of the local profile (1 s) is not over by then."""
ANSWERED_WITHIN_S = 1.0
"""The limit for other requests meanwhile, which take some milliseconds on an idle machine."""

BEHAVIOURS: dict[str, tuple[strange.Behaviour, str]] = {
    "a later version": (
        strange.refuse(Refusal.VERSION, (2, 3)),
        "protocol versions 2 to 3, but this node supports version 1",
    ),
    "silent": (strange.be_silent, "did not finish the handshake"),
    "deaf": (strange.be_deaf, "did not finish the handshake"),
    "garbage": (strange.send_garbage, "does not speak Shoal's protocol"),
    "hanging up": (strange.hang_up, "the connection during the handshake"),
    "mirror": (strange.mirror, "echoes everything it receives"),
    "endless head": (strange.flood, "does not speak Shoal's protocol"),
    "dripping": (strange.drip, "does not speak Shoal's protocol"),
    "web server": (strange.answer_http("404 Not Found", b"nothing"), "does not speak Shoal's protocol"),
    "page": (strange.answer_http("200 OK", b"<html>"), "does not speak Shoal's protocol"),
    "another API": (strange.answer_http("200 OK", b'{"address": 5}'), "does not speak Shoal's protocol"),
    "no address": (strange.answer_http("200 OK", b'{"address": "here"}'), "does not speak Shoal's protocol"),
    "huge page": (strange.answer_http("200 OK", b"[" * 1_000_000), "does not speak Shoal's protocol"),
}
"""What is at an address, and the reason that the refusal gives."""


@dataclass
class Post:
    """One POST /v1/peers, made in a thread."""

    address: str
    answer: Response | None = None
    took_s: float = 0.0
    thread: threading.Thread = field(default_factory=threading.Thread)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run one node that has not joined, and two foreign ones: with another key, and with another cluster id."""
    cluster = Cluster(tmp_path_factory.mktemp("one"))
    other_key, other_id = cluster.directory / "other.key", cluster.directory / "id.key"
    write_key_file(other_key)
    held = parse_key_file(cluster.key_file.read_text())
    keys = [(key.stamp, held.key_for(key.key_id) or b"") for key in held.listing()]
    cluster_id = ClusterId(bytes(reversed(held.cluster_id)))
    write_new_file(other_id, encode_key_file(Keyring.from_keys(cluster_id, keys, 0, held.primary_stamp)), 0o600)
    strangers = [cluster.other("stranger", key_file=other_key), cluster.other("foreigner", key_file=other_id)]
    try:
        for agent in (cluster.make("n1"), *strangers):
            agent.spawn()
        for agent in (cluster.seed, *strangers):
            agent.wait_listening()
        yield cluster
    finally:
        cluster.take_down()


def _post(cluster: Cluster, address: str) -> Post:
    post = Post(address)

    def run() -> None:
        began = time.monotonic()
        post.answer = cluster.seed.ask("POST", PEERS, body={"address": address})
        post.took_s = time.monotonic() - began

    post.thread = threading.Thread(target=run, daemon=True)
    post.thread.start()
    return post


def test_handshakes_at_wrong_addresses_fail_in_time_and_delay_no_request(cluster: Cluster) -> None:
    """Requests at once for many kinds of wrong addresses are each refused in time and with their reason.

    Other requests are served meanwhile.
    """
    with ExitStack() as servers:
        expected: dict[str, tuple[str, str]] = {}
        for what, (behaviour, reason) in BEHAVIOURS.items():
            expected[what] = (servers.enter_context(strange.strange_server(behaviour)), reason)
        expected["nobody"] = (
            servers.enter_context(strange.closed_port()),
            "connection refused: nothing is listening on that port",
        )
        expected["unknown name"] = ("empty..label:7946", "empty..label")  # fails without a DNS query
        posts = {what: _post(cluster, address) for what, (address, _) in expected.items()}
        slowest = 0.0
        while any(post.thread.is_alive() for post in posts.values()):
            began = time.monotonic()
            assert len(cluster.seed.get(PEERS)) == 1
            slowest = max(slowest, time.monotonic() - began)
            time.sleep(0.02)
    wrong = {}
    for what, post in posts.items():
        address, reason = expected[what]
        assert post.answer is not None, what
        body = post.answer.json()
        is_right = (post.answer.status, body["code"]) == (422, "HANDSHAKE_FAILED") and set(body) == {"error", "code"}
        if not (is_right and reason in body["error"] and address in body["error"] and post.took_s < LONGEST_S):
            wrong[what] = (post.answer.status, body, round(post.took_s, 1))
    assert not wrong, json.dumps(wrong, indent=1)
    assert slowest < ANSWERED_WITHIN_S


@pytest.mark.parametrize(
    ("name", "by_http", "reason"),
    [
        ("stranger", False, "does not have this cluster's key"),
        ("stranger", True, "does not have this cluster's key"),
        ("foreigner", False, "belongs to another cluster"),
        ("foreigner", True, "belongs to another cluster"),
    ],
)
def test_node_of_another_cluster_is_refused_with_the_reason(
    cluster: Cluster, name: str, by_http: bool, reason: str
) -> None:
    stranger = cluster.agent(name)
    address = stranger.url.removeprefix("http://") if by_http else stranger.gossip
    answer = cluster.seed.ask("POST", PEERS, body={"address": address})
    assert (answer.status, answer.json()["code"]) == (422, "HANDSHAKE_FAILED")
    assert reason in answer.json()["error"]
    assert len(cluster.seed.get(PEERS)) == 1
    assert len(stranger.get(PEERS)) == 1


def _is_dialled(agent: AgentProcess) -> bool:
    """Return whether a TCP connection to an agent's gossip port is established."""
    port = int(agent.gossip.rpartition(":")[2])
    table = [line.split() for line in Path(f"/proc/{agent.pid}/net/tcp").read_text().splitlines()]
    return any(row[2].endswith(f":{port:04X}") and row[3] == "01" for row in table)  # remote address and state


def test_invitation_completes_after_the_client_disconnects(cluster: Cluster) -> None:
    newcomer = cluster.other("n2")
    newcomer.start()
    newcomer.send_signal(signal.SIGSTOP)
    try:
        body = json.dumps({"address": newcomer.gossip}).encode()
        host, _, port = cluster.seed.url.removeprefix("http://").rpartition(":")
        with socket.create_connection((host, int(port))) as connection:
            connection.sendall(
                f"POST {PEERS} HTTP/1.1\r\nHost: {host}\r\nAuthorization: Bearer {cluster.seed.token}\r\n"
                f"Content-Length: {len(body)}\r\n\r\n".encode()
                + body
            )
            wait_until("the handshake has begun", lambda: _is_dialled(newcomer))
        time.sleep(HANG_UP_NOTICED_S)
    finally:
        newcomer.send_signal(signal.SIGCONT)
    cluster.wait_seen("n2", "alive")
