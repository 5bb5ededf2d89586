"""The Peers API over real processes: every route, its refusals with their reasons, and its access rights."""

import json
import re
import time
from base64 import b64decode
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import Any

import pytest

from shoal.client.response import Response
from shoal.protocol.ulid import parse_ulid, ulid_time_ms
from shoal.simulations.processes.agent_process import AgentProcess, run_shoal
from shoal.simulations.processes.cluster import Cluster, running_cluster
from tests.support.http import request
from tests.support.polling import wait_until

pytestmark = pytest.mark.end_to_end

PEERS = "/v1/peers"
UNKNOWN_ID = "01HF7YAT00J5H9TKGZ2Q3W8X4E"


@pytest.fixture(scope="module")
def pair(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Run n1 and n2 for all tests of this file, and n3, a node of the same cluster that has not joined."""
    with running_cluster(tmp_path_factory.mktemp("pair"), 2) as two:
        two.other("n3").start()
        yield two


@pytest.fixture
def alone(pair: Cluster) -> Iterator[AgentProcess]:
    """Return n3 while no member knows it; it leaves after the test."""
    n3 = pair.agent("n3")
    yield n3
    n3.ask("DELETE", f"{PEERS}/self")
    pair.wait_seen("n3", "left", "")


def address_by_http(agent: AgentProcess) -> str:
    """Return host:port of an agent's HTTP listener."""
    return agent.url.removeprefix("http://")


def post(agent: AgentProcess, address: object) -> Response:
    """Ask for a peer to be added."""
    return agent.ask("POST", PEERS, body={"address": address})


def code(answer: Response) -> tuple[int, str]:
    """Return status and code of a refusal, whose body has exactly the two keys of one."""
    body = answer.json()
    assert set(body) == {"error", "code"}
    assert body["error"]
    return answer.status, body["code"]


def raw(agent: AgentProcess, method: str, path: str, body: bytes, **headers: str) -> Response:
    """Make a request with any body, which may be no JSON, and any headers."""
    reply = request(agent.url, method, path, body, {"Authorization": f"Bearer {agent.token}"} | headers, timeout_s=20)
    return Response(reply.status, reply.body)


def token(agent: AgentProcess, *scopes: str) -> str:
    """Create a token; return its secret."""
    answer = agent.ask("POST", "/v1/cluster/tokens", body={"name": "test", "scopes": list(scopes)})
    assert answer.status == 201
    return str(answer.json()["token"])


# --- looking ----------------------------------------------------------------------------------------


def test_peers_are_listed_with_exactly_one_local(pair: Cluster) -> None:
    first, second = pair.agents
    listed = first.get(PEERS)
    assert [peer["id"] for peer in listed] == sorted([first.id, second.id])
    assert [peer["id"] for peer in listed if peer["is_local"]] == [first.id]
    identity = first.get("/v1/cluster/identity")
    for peer in listed:
        assert set(peer) == {"id", "name", "public_key", "is_local", "address", "created_at"}
        assert len(b64decode(peer["public_key"])) == 32
        made_at = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(ulid_time_ms(parse_ulid(peer["id"])) // 1000))
        assert peer["created_at"] == made_at
    own = next(peer for peer in listed if peer["is_local"])
    assert (own["public_key"], own["address"], own["name"]) == (identity["public_key"], first.gossip, "n1")
    assert [peer | {"is_local": False} for peer in second.get(PEERS)] == [peer | {"is_local": False} for peer in listed]


def test_peer_is_shown_and_unknown_ones_are_not_found(pair: Cluster) -> None:
    first, second = pair.agents
    assert first.get(f"{PEERS}/{second.id}") == next(p for p in first.get(PEERS) if p["id"] == second.id)
    shapes = (UNKNOWN_ID, "n2", "x", "%00", "%F0%9F%90%9F", "a%2Fb", "a/b/c", "..%2F..", "%ff", "0" * 4_000, "", "self")
    for shape in shapes:
        for method, body in (("GET", None), ("PUT", {"name": "x"}), ("DELETE", None)):
            if (shape, method) != ("self", "DELETE"):
                answer = first.ask(method, f"{PEERS}/{shape}", body=body)
                assert code(answer) == (404, "NOT_FOUND"), (method, shape[:40])
                assert len(answer.body) < 200
    assert len(first.get(PEERS)) == 2


# --- adding -----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "body",
    [
        b"", b" ", b"{}", b"[]", b"5", b"null", b"nonsense", b'{"address"', b'{"address": 5}', b'{"address": null}',
        b'{"address": ["127.0.0.1:1"]}', b'{"address": "\xff:1"}', b'{"address": "\\ud800:1"}', b"[" * 100_000,
        b'{"Address": "127.0.0.1:1"}', b'{"address": ""}', b'{"address": "127.0.0.1"}', b'{"address": "127.0.0.1:"}',
        b'{"address": "127.0.0.1:0"}', b'{"address": "127.0.0.1:65536"}', b'{"address": "127.0.0.1:x"}',
        b'{"address": ":7946"}', b'{"address": "::1:7946"}', b'{"address": "http://127.0.0.1:4646"}',
        b'{"address": " 127.0.0.1:7946"}', b'{"address": "127.0.0.1:7946 "}', b'{"address": "a b:7946"}',
        b'{"address": "a\\u0000b:7946"}', b'{"address": "127.0.0.1:00000000099999"}',
        b'{"address": "' + b"x" * 500_000 + b':7946"}',
    ],
    ids=lambda body: ascii(body[:24]),
)  # fmt: skip
def test_add_refuses_invalid_addresses(pair: Cluster, body: bytes) -> None:
    answer = raw(pair.seed, "POST", PEERS, body)
    assert code(answer) == (400, "INVALID_REQUEST")
    assert "\n" not in answer.json()["error"]
    assert len(answer.body) < 300


def test_add_brings_a_peer_into_the_whole_cluster_whatever_the_content_type(pair: Cluster, alone: AgentProcess) -> None:
    """POST answers 201 with the peer as it is listed, once all members see it; a second POST answers that it exists."""
    answer = raw(pair.seed, "POST", PEERS, json.dumps({"address": alone.gossip, "more": 1}).encode(),
                 **{"Content-Type": "text/plain"})  # fmt: skip
    assert answer.status == 201
    peer = answer.json()
    assert (peer["id"], peer["address"], peer["is_local"]) == (alone.id, alone.gossip, False)
    assert pair.seed.get(f"{PEERS}/{alone.id}") == peer
    pair.wait_seen("n3", "alive")
    wait_until("n3 sees both", lambda: alone.sees("n1", "alive") and alone.sees("n2", "alive"))
    assert code(post(pair.seed, alone.gossip)) == (409, "ALREADY_EXISTS")
    assert code(post(pair.agents[1], address_by_http(alone))) == (409, "ALREADY_EXISTS")


def test_add_takes_a_peers_http_address(pair: Cluster, alone: AgentProcess) -> None:
    """POST accepts a peer's HTTP address, asks there for its gossip address, and returns the latter."""
    answer = post(pair.seed, address_by_http(alone))
    assert (answer.status, answer.json()["address"]) == (201, alone.gossip)
    pair.wait_seen("n3", "alive")


def test_add_refuses_existing_members_and_self_at_any_address(pair: Cluster) -> None:
    for agent in pair.agents:
        for address in (agent.gossip, address_by_http(agent), agent.gossip.replace("127.0.0.1", "localhost"),
                        address_by_http(agent).replace("127.0.0.1", "localhost")):  # fmt: skip
            assert code(post(pair.seed, address)) == (409, "ALREADY_EXISTS"), address


@pytest.mark.parametrize("kinds", [("gossip", "gossip"), ("gossip", "http"), ("http", "http")])
def test_two_adds_at_once_add_one_peer(pair: Cluster, alone: AgentProcess, kinds: tuple[str, str]) -> None:
    addresses = {"gossip": alone.gossip, "http": address_by_http(alone)}
    with ThreadPoolExecutor(2) as pool:
        answers = list(pool.map(lambda kind: post(pair.seed, addresses[kind]), kinds))
    assert sorted(answer.status for answer in answers) == [201, 409]
    assert code(max(answers, key=lambda answer: answer.status)) == (409, "ALREADY_EXISTS")


def test_add_refuses_a_duplicate_name(pair: Cluster) -> None:
    namesake = replace(pair.other("namesake"), name="n2", directory=pair.directory / "namesake")
    pair.others[-1] = namesake
    namesake.directory.mkdir()
    namesake.start()
    assert code(post(pair.seed, namesake.gossip)) == (422, "NAME_IN_USE")
    assert len(pair.seed.get(PEERS)) == 2
    namesake.kill()
    pair.others.remove(namesake)


# --- naming -----------------------------------------------------------------------------------------


def test_remote_peer_name_is_stored_only_locally(pair: Cluster) -> None:
    """It survives kill -9, and an empty name restores the member's own."""
    first, second = pair.agents
    named = first.ask("PUT", f"{PEERS}/{second.id}", body={"name": "Räck 3 🐟", "address": "x", "id": 5})
    assert (named.status, named.json()["name"]) == (200, "Räck 3 🐟")
    assert second.get(f"{PEERS}/{second.id}")["name"] == "n2"
    first.kill()
    first.start(join=[second.gossip])
    wait_until("n1 sees n2", lambda: first.sees("n2", "alive"))
    assert first.get(f"{PEERS}/{second.id}")["name"] == "Räck 3 🐟"
    assert first.ask("PUT", f"{PEERS}/{second.id}", body={"name": ""}).json()["name"] == "n2"
    pair.wait_all_alive()


def test_name_of_the_local_peer_is_seen_by_all(pair: Cluster) -> None:
    first, second = pair.agents
    assert first.ask("PUT", f"{PEERS}/{first.id}", body={"name": "One"}).json()["name"] == "One"
    wait_until("n2 sees the name", lambda: second.get(f"{PEERS}/{first.id}")["name"] == "One")
    first.ask("PUT", f"{PEERS}/{first.id}", body={"name": ""})
    wait_until("n2 sees it gone", lambda: second.get(f"{PEERS}/{first.id}")["name"] == "n1")


@pytest.mark.parametrize("is_local", [True, False])
def test_name_bounds(pair: Cluster, is_local: bool) -> None:
    """A name has at most 128 characters and 256 bytes.

    Longer ones, control characters and other types change nothing.
    """
    path = f"{PEERS}/{pair.agents[0 if is_local else 1].id}"
    before = pair.seed.get(path)
    for body in (b"", b"{}", b'{"other": 1}', b'{"name": null}'):
        assert raw(pair.seed, "PUT", path, body).json() == before
    names: tuple[Any, ...] = ("x" * 129, "é" * 129, "🐟" * 65, "a\nb", "a\0b", "\x1b[2J", 5, ["x"], {})
    for name in names:
        assert code(pair.seed.ask("PUT", path, body={"name": name})) == (400, "INVALID_REQUEST"), name
    for body in (b"nonsense", b'{"name": "\xff"}', b"[]", b'{"name": "\\ud800"}'):
        assert code(raw(pair.seed, "PUT", path, body)) == (400, "INVALID_REQUEST"), body
    assert pair.seed.get(path) == before
    for name in ("x" * 128, "é" * 128, "🐟" * 64):
        assert pair.seed.ask("PUT", path, body={"name": name}).json()["name"] == name
    assert pair.seed.ask("PUT", path, body={"name": ""}).json() == before


# --- leaving ----------------------------------------------------------------------------------------


def test_removed_self_has_left_for_all_and_refuses_changes(pair: Cluster, alone: AgentProcess) -> None:
    """A removed node runs on and answers NOT_ACTIVE to changes, which no member receives, until it is back."""
    post(pair.seed, alone.gossip)
    pair.wait_seen("n3", "alive")
    wait_until("n3 sees n2", lambda: alone.sees("n2", "alive"))
    left = alone.ask("DELETE", f"{PEERS}/self")
    departure = left.json()
    assert left.status == 200
    assert set(departure) == {"peer_id", "version", "is_active", "deactivated_at"}
    assert (departure["peer_id"], departure["is_active"]) == (alone.id, False)
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ", departure["deactivated_at"])
    pair.wait_seen("n3", "left")
    assert pair.seed.rows()["n3"]["incarnation"] == departure["version"]
    assert alone.id not in [peer["id"] for peer in pair.seed.get(PEERS)]
    assert alone.ask("DELETE", f"{PEERS}/self").json() == departure
    own = [peer for peer in alone.get(PEERS) if peer["is_local"]]
    assert [peer["id"] for peer in own] == [alone.id]
    assert code(alone.ask("DELETE", f"{PEERS}/{pair.agents[1].id}")) == (409, "NOT_ACTIVE")
    revocation = {"id": UNKNOWN_ID, "revoked": True}
    assert code(alone.ask("POST", "/v1/cluster/revocations", body=revocation)) == (409, "NOT_ACTIVE")
    assert code(alone.ask("POST", "/v1/cluster/keys/rotate")) == (409, "NOT_ACTIVE")


@pytest.mark.parametrize("way", ["itself", "itself by http", "another", "another by http", "join"])
def test_removed_self_comes_back(pair: Cluster, alone: AgentProcess, way: str) -> None:
    """A removed node returns by a POST to it, by a POST to a member with its address, or by a join."""
    post(pair.seed, alone.gossip)
    pair.wait_seen("n3", "alive")
    alone.ask("DELETE", f"{PEERS}/self")
    pair.wait_seen("n3", "left")
    match way:
        case "itself":
            answer = post(alone, pair.seed.gossip)
        case "itself by http":
            answer = post(alone, address_by_http(pair.seed))
        case "another":
            answer = post(pair.seed, alone.gossip)
        case "another by http":
            answer = post(pair.seed, address_by_http(alone))
        case _:
            assert run_shoal("join", pair.seed.gossip, "--http", alone.url).returncode == 0
            answer = Response(201, b"")
    assert answer.status == 201, answer.body
    if way.startswith("itself"):
        assert answer.json()["id"] == pair.seed.id
    pair.wait_seen("n3", "alive")
    wait_until("n3 sees n2", lambda: alone.sees("n2", "alive"))
    wait_until("n3 is ready", lambda: alone.ask("GET", "/readyz").status == 200)


# --- rights -----------------------------------------------------------------------------------------

ROUTES = (
    ("GET", PEERS, "peers.read"),
    ("GET", f"{PEERS}/{UNKNOWN_ID}", "peers.read"),
    ("POST", PEERS, "peers.write"),
    ("PUT", f"{PEERS}/{UNKNOWN_ID}", "peers.write"),
    ("DELETE", f"{PEERS}/{UNKNOWN_ID}", "peers.write"),
    ("DELETE", f"{PEERS}/self", "admin"),
    ("GET", "/v1/cluster/revocations", ""),
    ("POST", "/v1/cluster/revocations", "admin"),
    ("POST", "/v1/cluster/keys/rotate", "admin"),
)


def test_authorization_is_checked_before_path_and_body(pair: Cluster) -> None:
    tokens = {scope: token(pair.seed, scope) for scope in ("peers.read", "peers.write", "node:read")}
    for method, path, scope in ROUTES:
        if not scope:
            continue
        for known in (path, path.replace(UNKNOWN_ID, pair.agents[1].id)):
            for wrong in ("", "nobody", "x" * 600, f"{pair.seed.token}x", pair.agents[1].token):
                answer = raw(pair.seed, method, known, b"nonsense", Authorization=f"Bearer {wrong}")
                assert code(answer) == (401, "UNAUTHORIZED"), (method, known, wrong)
            for held, secret in tokens.items():
                if held != scope:
                    answer = raw(pair.seed, method, known, b"nonsense", Authorization=f"bearer {secret}")
                    assert code(answer) == (403, "FORBIDDEN"), (method, known, held)
        if scope in tokens:
            answer = raw(pair.seed, method, path, b"nonsense", Authorization=f"BEARER {tokens[scope]}")
            assert answer.status in (200, 400, 404), (method, path)
    for place in ("X-Nomad-Token", "X-Consul-Token"):
        answer = raw(pair.seed, "GET", PEERS, b"", **{"Authorization": "", place: pair.seed.token})
        assert code(answer) == (401, "UNAUTHORIZED")
    assert raw(pair.seed, "GET", f"{PEERS}?token={pair.seed.token}", b"", Authorization="").status == 401
    assert len(pair.seed.get(PEERS)) == 2
    pair.wait_all_alive()
